package systest

import (
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
)

// statusMatches waits until the text of a daemon's status has this pattern.
func (b *bed) statusMatches(n *site.Node, pattern string) {
	b.Helper()
	re := regexp.MustCompile(pattern)
	b.wait(n, pattern, func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		text, err := b.site.Run(b.ctx, "--socket", n.AdminSocket(), "status")
		if err == nil && !re.MatchString(text) {
			return fmt.Errorf("the status is\n%s", text)
		}
		return err
	})
}

// All daemons draw the way. Two hosts die while a slow link has their writes wait at the relay:
// one is failed over at once, the other after the relay has delivered.
func TestStatusAndFailoverTellOfTheRelay(t *testing.T) {
	f := layOffice(t, site.Options{JournalMax: "64MiB", Segment: "1MiB"}, 2)
	relay, t1, hasty, patient := f.relays[0], f.site.Targets[0], f.hosts[0], f.hosts[1]
	restartRelay := func(keys ...string) {
		relay.Kill()
		f.must(f.site.ConfigureRelay(relay, append(keys, "room: 4GiB")...))
		f.must(relay.Start())
	}
	hasty.groupSays("safe_at: relay")
	f.open(relay)
	const leg = ` +--\[[0-9.]+s, [0-9.]+ \w*B/s\]--> +`
	for _, n := range append(f.site.Nodes(), relay) {
		f.statusMatches(n, "s1"+leg+"relay1"+leg+`\w`)
	}
	if text := hasty.atHost("relay", "list"); !strings.Contains(text, "s1/") || strings.Contains(text, "s2") {
		t.Errorf("a host sees its own spools alone, but:\n%s", text)
	}

	relay.Kill()
	f.healthSays(hasty.site.Source, "relay-away", "relay1")
	restartRelay("limit: 16KiB")
	for _, h := range f.hosts {
		for h.change(200); h.undelivered(relay) < 8<<20; { // a quarter of an hour at that rate
			h.change(200)
		}
	}
	for _, n := range []*site.Node{hasty.site.Source, relay, t1} {
		f.statusMatches(n, hasty.site.Group+`: if the relay failed now, [1-9].* would have no recovery points`)
	}
	for _, h := range f.hosts {
		h.undelivered(t1)
		h.site.Source.Kill()
	}

	f.refusal(t1, "nothing was changed", "failover", "unplanned", patient.site.Group, "--wait-for-relay", "100ms")
	r := &adminv1.UnplannedFailoverResponse{}
	f.must(f.site.Call(f.ctx, t1, r, "failover", "unplanned", hasty.site.Group))
	if !strings.Contains(strings.Join(r.Warnings, "\n"), "that the secondary site has not stored") {
		t.Errorf("the warnings are %q", r.Warnings)
	}
	f.must(f.site.Call(f.ctx, t1, nil, "failover", "commit", hasty.site.Group))
	restartRelay()
	f.must(f.site.Call(f.ctx, t1, r, "failover", "unplanned", patient.site.Group, "--wait-for-relay", "5m"))
	patient.judge(r.Export.Disks, patient.head())

	// The other host's writes arrive late, and become a branch.
	id := hasty.relayedBranch(t1)
	f.wait(relay, "an empty relay", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		if spools := st.Relays[0].Spools; len(spools) > 0 {
			return fmt.Errorf("the spools are %v", spools)
		}
		return nil
	})
	receipt := &adminv1.GetLossReceiptResponse{}
	f.must(f.site.Call(f.ctx, t1, receipt, "failover", "receipt", hasty.site.Group))
	if receipt.GetReceipt().GetBranchWrites()[id] == 0 {
		t.Errorf("the receipt does not name branch %s: %v", id, receipt)
	}
	test := &adminv1.TestFailoverResponse{}
	f.must(f.site.Call(f.ctx, t1, test, "failover", "test", hasty.site.Group, "--branch", id))
	hasty.judge(test.Export.Disks, hasty.head())
	f.refusal(t1, "not a relay", "relay", "drop", "s1/"+hasty.site.Group)
	f.statusMatches(relay, "relay1 +Normal")
}

// relayedBranch waits until a branch has all writes that the relay held at the failover, and returns its ID.
func (b *bed) relayedBranch(n *site.Node) (id string) {
	b.Helper()
	b.wait(n, "the relay's writes in a branch", func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		list := &adminv1.ListBranchesResponse{}
		if err := b.site.Call(b.ctx, n, list, "branch", "list", b.site.Group); err != nil {
			return err
		}
		for _, branch := range list.Branches {
			if id = branch.Id; branchid.Parse(id).Relayed() && branch.HeadLsn >= uint64(b.head().LSN) {
				return nil
			}
		}
		return fmt.Errorf("the branches are %v", list.Branches)
	})
	return id
}

// undelivered waits until n knows that a relay has all writes, and returns the bytes that are not delivered.
func (b *bed) undelivered(n *site.Node) (bytes uint64) {
	b.Helper()
	b.wait(n, "all writes at the relay", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		for _, r := range st.Relays {
			for _, s := range r.Spools {
				if bytes = s.Bytes; s.Group == b.site.Group && s.HeldLsn >= uint64(b.head().LSN) {
					return nil
				}
			}
		}
		return fmt.Errorf("the relays are %v", st.Relays)
	})
	return bytes
}

// TestConsoleWithARelay runs console/web/e2e/relay.ts on a showcase with a relay.
func TestConsoleWithARelay(t *testing.T) {
	s, err := demo.OpenShowcase(t.Context(), demo.Options{BinDir: binDir, Seed: newSeed(t), Relay: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	control := httptest.NewServer(&siteControl{site: s})
	defer control.Close()

	cmd := exec.CommandContext(t.Context(), "bash", "../scripts/console.sh", "test", "--config=e2e/relay.config.ts")
	cmd.Env = append(os.Environ(), "SITE_BIN="+binDir, "SITE_DIR="+s.Dir, "SITE_CONSOLE=http://"+s.Targets[0].Console, "SITE_CONTROL="+control.URL)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
}
