package systest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// The daemons of an enrolled site are reloaded one by one under load: the source
// while it has a backlog, the relay while it has the only copy of some writes, and
// then the targets.
func TestUpgradeEnrolledByReload(t *testing.T) {
	u := newEnrolledUpgrade(t, lastRelease(t))
	u.fillSpool()
	u.install("redoubtd")

	stop := u.load(true)
	u.awaitBacklog()
	u.reload(u.site.Source)
	u.must(stop())
	u.anchor()
	u.judgeSource()

	stop = u.load(false)
	u.upgradeRelay(func() { u.reload(u.relayNode) })
	for _, n := range u.site.Targets {
		u.reload(n)
		u.whole(n)
		u.checkUndelivered()
		u.statusByCLI()
	}
	u.releaseSpool()
	u.must(stop())
	u.checkUpgraded()
}

// A reload applies the backlog before the new program starts. Here the released
// source and relay are killed instead, so the new program has to read the backlog
// and the spool as they were left. The old targets then receive the spool from the
// new relay, and are upgraded last.
func TestUpgradeEnrolledAfterKill(t *testing.T) {
	u := newEnrolledUpgrade(t, lastRelease(t))
	u.fillSpool()
	u.killWithBacklog()
	u.install("redoubtd")

	replays := u.replayedBytes()
	u.restartSource()
	u.anchor()
	u.judgeSource()
	if u.replayedBytes() == replays {
		t.Fatal("the new source did not replay any data from the journal")
	}

	stop := u.load(false)
	u.upgradeRelay(func() {
		u.relayNode.Kill()
		u.must(u.relayNode.Start())
	})
	u.releaseSpool()
	for _, n := range u.site.Targets {
		u.node(n)
	}
	u.must(stop())
	u.checkUpgraded()
}

// A stored site cannot have an unused token, which expires, or a backlog of large writes.
func TestOldReleaseKeepsEnrolment(t *testing.T) {
	u := newEnrolledUpgrade(t, "0.2.0")
	u.fillSpool()
	u.killWithBacklog()
	replays := u.replayedBytes()
	u.restartUpgraded(u.relayNode)
	u.resumeWrites()
	if u.replayedBytes() == replays {
		t.Fatal("the new source did not replay any data from the journal")
	}
	u.checkUndelivered()
	u.releaseSpool()
	u.checkUpgraded()
}

// upgradePolicy applies to the group through the labels of its host. The journal is
// the smallest that allows a backlog, and one write of 256 KiB counts as a burst in
// it. With safe_at: relay, the journal drops what the relay has spooled, so the host
// cannot hide a lost spool by sending the writes again.
const upgradePolicy = `name: gold
match: {hosts: {env: prod}}
journal: {max: 16MiB, segment: 1MiB, on_full: block, full_wait: 10m}
retention: every=90d
safe_at: relay
`

// enrolledUpgrade is a site that the released programs set up with tokens. Its
// source has a policy and replicates through a relay.
type enrolledUpgrade struct {
	*upgrade
	policies  *policyBed // the same site, for the helpers that run policy commands
	relayNode *site.Node

	// The state before the upgrade.
	hosts       *adminv1.ListHostsResponse
	unusedToken string      // lets the operator bob join
	relayConfig []byte      // without a limit
	delivered   redoubt.LSN // the last write before the relay was throttled
	entrusted   redoubt.LSN // a write that only the spool has
}

func newEnrolledUpgrade(t *testing.T, version string) *enrolledUpgrade {
	t.Helper()
	bin := installRelease(t, version)
	b := layBed(t, site.Options{BinDir: bin}, oracle.DefaultMix(),
		redoubt.Disk{ID: 1, Name: "a", Size: 8 << 20}, redoubt.Disk{ID: 2, Name: "b", Size: 1<<20 + 512})
	return (&upgrade{b, bin}).enrolWithRelay()
}

func (u *upgrade) withRelay(relay *site.Node) *enrolledUpgrade {
	u.Cleanup(func() {
		if relay.Kill(); u.Failed() {
			u.Logf("---- %s\n%s", relay.Name, relay.LogTail(25))
		}
	})
	return &enrolledUpgrade{upgrade: u, policies: &policyBed{bed: u.bed, node: u.site.Targets[0]}, relayNode: relay}
}

// enrolWithRelay sets up and starts a site that has only been prepared.
func (u *upgrade) enrolWithRelay() *enrolledUpgrade {
	u.Helper()
	relay, err := u.site.NewRelay(u.ctx, "relay1")
	u.must(err)
	enrolled := u.withRelay(relay)
	enrolled.enrolAll()
	return enrolled
}

func (u *enrolledUpgrade) enrolAll() {
	b, relay, t1, host := u.bed, u.relayNode, u.site.Targets[0], u.site.Source

	// Enrolment replaces the certificates and configurations that package site made.
	for _, n := range append(b.site.Nodes(), relay) {
		b.must(errors.Join(os.RemoveAll(filepath.Join(n.Dir, "id")), os.Remove(n.Config())))
	}
	b.enrol(t1, "site", "init")
	for _, n := range b.site.Targets[1:] {
		b.enrol(n, "join", b.token(t1, "--role", "target", "--approved"))
	}
	b.wait(t1, "three voters", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		if n := voters(st); n != 3 {
			return fmt.Errorf("there are %d", n)
		}
		return nil
	})
	u.policies.say(t1, "policy", "put", u.policies.file(upgradePolicy))
	b.enrol(relay, "join", b.token(t1, "--role", "relay", "--approved"))
	b.enrol(host, "join", b.token(t1, "--approved", "--label", "env=prod"), "--relay", relay.Name+"@"+relay.Addr)
	u.policies.say(host, "protect", "--group", groupName, b.site.Disks[0].Path, b.site.Disks[1].Path)
	b.serve(b.copied())
	b.shipsTo(relay)

	for _, name := range []string{"alice", "carol"} {
		b.must(u.asOperator(name, "join", b.token(t1, "--role", "operator", "--name", name)))
	}
	u.policies.say(t1, "host", "revoke", "carol")
	u.unusedToken = b.token(t1, "--role", "operator", "--name", "bob")
	u.hosts = u.listHosts(t1)
	for _, n := range append(b.site.Nodes(), relay) {
		enrolled := func(h *adminv1.Host) bool { return h.Name == n.Name && h.State == "approved" && h.Key != "" }
		if !slices.ContainsFunc(u.hosts.Hosts, enrolled) {
			u.Fatalf("%s is not enrolled: %v", n.Name, u.hosts)
		}
	}
	u.checkEnrolment()
	u.checkPolicy(1, 16<<20)
}

// asOperator runs a command over the network with the certificate of an operator.
func (u *enrolledUpgrade) asOperator(name string, args ...string) error {
	_, err := u.site.Run(u.ctx, append(args, "--server", u.site.Targets[0].Addr, "--identity", filepath.Join(u.dir, name))...)
	return err
}

// listHosts waits until a node can list the hosts, which takes a leader.
func (u *enrolledUpgrade) listHosts(n *site.Node) *adminv1.ListHostsResponse {
	u.Helper()
	r := &adminv1.ListHostsResponse{}
	u.policies.eventually("host list", func() error { return u.site.Call(u.ctx, n, r, "host", "list") })
	return r
}

// checkEnrolment checks that every target lists the authority and the hosts that the
// release enrolled, and that the operators' certificates are treated as before.
func (u *enrolledUpgrade) checkEnrolment() {
	u.Helper()
	// A later version may add fields, so only those of the release are compared.
	describe := func(r *adminv1.ListHostsResponse) []string {
		lines := []string{"authority " + r.GetAuthority().GetKey()}
		for _, h := range r.Hosts {
			lines = append(lines, fmt.Sprintln(h.Name, h.Role, h.State, h.Key, h.Addresses, h.Labels, h.Groups))
		}
		slices.Sort(lines)
		return lines
	}
	for _, n := range u.site.Targets {
		u.policies.eventually("the hosts at "+n.Name, func() error {
			if got, want := describe(u.listHosts(n)), describe(u.hosts); !slices.Equal(got, want) {
				return fmt.Errorf("got %q, want %q", got, want)
			}
			return nil
		})
	}
	u.must(u.asOperator("alice", "status"))
	u.failsWith("revoked")("", u.asOperator("carol", "renew"))
}

// checkPolicy checks that a version of the policy is in force at both sites.
func (u *enrolledUpgrade) checkPolicy(version int, journalBytes uint64) {
	u.Helper()
	p := u.policies
	p.shows(p.node, fmt.Sprintf("journal.max gold@%d %dMiB applied", version, journalBytes>>20), "policy", "explain", groupName)
	p.shows(p.node, ": 1 of 1 ", "policy", "status") // the words before the count differ between versions
	p.journals(u.site.Source, 1, journalBytes)
	p.has(p.say(p.node, "retention", "show", groupName), "every=90d", "by site policy")
	p.has(p.say(p.node, "policy", "show", "gold", "--version", "1"), strings.Join(strings.Fields(upgradePolicy), " "))
	if got := u.sourceGroup().GetWay().GetSafeAt(); got != "relay" {
		u.Fatalf("safe_at is %q, but the policy sets it to relay", got)
	}
}

// fillSpool throttles the relay and writes until the spool has undelivered writes
// that the journal has dropped. At the relay's limit, delivering them would take
// more than ten minutes, while the control traffic still gets through.
func (u *enrolledUpgrade) fillSpool() {
	u.Helper()
	u.change(50)
	u.delivered = u.safe().LSN

	var err error
	u.relayConfig, err = os.ReadFile(u.relayNode.Config())
	u.must(err)
	limited := regexp.MustCompile(`(?m)^relay:\n( +)`).ReplaceAll(u.relayConfig, []byte("${0}limit: 16KiB\n${1}"))
	if slices.Equal(limited, u.relayConfig) {
		u.Fatalf("cannot find the relay section in:\n%s", u.relayConfig)
	}
	u.must(os.WriteFile(u.relayNode.Config(), limited, 0o600))
	u.reload(u.relayNode)
	u.shipsTo(u.relayNode) // during the reload the source ships directly, past the limit

	u.bulk(48)
	u.entrusted = u.head().LSN
	u.wait(u.site.Source, "the journal to drop spooled writes", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if e := g.GetWay().GetEntrusted(); redoubt.LSN(e.GetUpToLsn()) < u.entrusted {
			u.bulk(4)
			return fmt.Errorf("entrusted: %v, want LSN %d", e, u.entrusted)
		}
		return nil
	})
	u.checkUndelivered()
}

// checkUndelivered waits until the spool has every write so far, and checks that
// the secondary site still lacks the entrusted write.
func (u *enrolledUpgrade) checkUndelivered() {
	u.Helper()
	head := u.lsn()
	u.spool(u.relayNode, fmt.Sprintf("hold undelivered LSNs %d to %d", u.entrusted, head), func(s *adminv1.Spool) bool {
		return s.HeldLsn >= head && redoubt.LSN(s.CommittedLsn) < u.entrusted && s.Bytes > 0
	})
	g := u.wait(u.site.Targets[0], "the committed LSN", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetCommitted() == nil {
			return errors.New("it is not known yet")
		}
		return nil
	})
	if redoubt.LSN(g.GetCommitted().GetLsn()) >= u.entrusted {
		u.Fatalf("LSN %d was delivered too early: %v is committed", u.entrusted, g.GetCommitted())
	}
}

// upgradeRelay checks that the spool has undelivered writes before and after restart.
func (u *enrolledUpgrade) upgradeRelay(restart func()) {
	u.Helper()
	u.checkUndelivered()
	restart()
	u.checkUndelivered()
	u.statusByCLI()
}

// releaseSpool removes the relay's limit and waits until the spool is delivered.
func (u *enrolledUpgrade) releaseSpool() {
	u.Helper()
	u.must(os.WriteFile(u.relayNode.Config(), u.relayConfig, 0o600))
	u.reload(u.relayNode)
	u.committed(u.head().LSN)
}

// load writes in the background until stop is called, which returns the error of a
// failed write. It pauses between writes, which keeps a relay's spool small. With
// bursts set, the writes are large enough for the source to keep a backlog.
func (u *upgrade) load(bursts bool) (stop func() error) {
	clients, large := u.clients(), noise(u.bed, 256<<10)
	ctx, cancel := context.WithCancel(u.ctx)
	done := make(chan error, 1)
	go func() {
		var err error
		for i := uint64(0); err == nil && ctx.Err() == nil; i++ {
			op := u.work.Next()
			if err = op.Do(clients[op.Disk.ID]); err == nil && bursts && i%4 == 0 {
				large[i%uint64(len(large))]++ // no two of these writes are equal
				err = clients[1].Write(large, i/4%(u.disks[0].Size>>18)<<18, false)
			}
			time.Sleep(20 * time.Millisecond)
		}
		done <- err
	}()
	return func() error { cancel(); return <-done }
}

// awaitBacklog waits until the source has writes whose data is only in its journal.
func (u *enrolledUpgrade) awaitBacklog() {
	u.Helper()
	u.wait(u.site.Source, "a backlog in the journal", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if f := g.GetFigures(); f.GetUnappliedBytes() <= f.GetMemoryBytes() {
			return fmt.Errorf("%d bytes are unapplied and %d are in memory", f.GetUnappliedBytes(), f.GetMemoryBytes())
		}
		return nil
	})
}

// killWithBacklog kills the source while its images lack acknowledged writes. If
// the source destaged its backlog just before the kill, it tries again.
func (u *enrolledUpgrade) killWithBacklog() {
	u.Helper()
	for range 10 {
		stop := u.load(true)
		u.awaitBacklog()
		u.must(stop())
		u.site.Source.Kill()
		u.must(u.state.Seek(u.head()))
		if err := u.compareImages(); err != nil {
			if !strings.Contains(err.Error(), "differs from the model") {
				u.Fatal(err)
			}
			return
		}
		u.restartSource()
		u.anchor()
	}
	u.Fatal("the images were up to date after every kill")
}

// compareImages compares the source's image files with the model's current state.
func (u *upgrade) compareImages() error {
	var errs []error
	for i, d := range u.disks {
		errs = append(errs, u.state.Judge(d.ID, u.site.Disks[i].Path))
	}
	return errors.Join(errs...)
}

// replayedBytes returns the size of all backlogs that the source found when it started.
func (u *enrolledUpgrade) replayedBytes() (total int) {
	u.Helper()
	log, err := os.ReadFile(u.site.Source.LogPath())
	u.must(err)
	for _, m := range regexp.MustCompile(`journal replayed.*\bbytes"?[=:](\d+)`).FindAllSubmatch(log, -1) {
		n, err := strconv.Atoi(string(m[1]))
		u.must(err)
		total += n
	}
	return total
}

// checkUpgraded checks the spool, the enrolment, the policy and the backlog once all
// daemons are new and the load has stopped.
func (u *enrolledUpgrade) checkUpgraded() {
	u.Helper()
	// Every spooled write has become a recovery point.
	u.unbroken(u.delivered, 2)
	u.judgePoint(u.site.Targets[1], redoubt.Position{Epoch: 1, LSN: u.entrusted})
	u.shipsTo(u.relayNode)

	u.checkEnrolment() // with the released CLI
	u.install("redoubt")
	u.checkEnrolment()
	u.must(u.asOperator("alice", "renew"))
	u.must(u.asOperator("bob", "join", u.unusedToken))
	u.must(u.asOperator("bob", "status"))

	u.checkPolicy(1, 16<<20)
	p := u.policies
	p.say(p.node, "policy", "put", p.file(strings.Replace(upgradePolicy, "max: 16MiB", "max: 24MiB", 1)))
	u.checkPolicy(2, 24<<20)

	// A clean stop applies the journal, so the images must then have every write.
	u.judgeSource()
	u.must(u.site.Source.Stop(patience))
	u.must(u.compareImages())
}
