package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// A site of 0.5.0 tries to skip a release. Each refusal is followed as it says, through 0.6.0.
func TestOldPeersAreRefused(t *testing.T) {
	const tooOld = "a version older than 0.6.0"
	previous := installRelease(t, "0.6.0")
	u := newUpgrade(t, "0.5.0")
	host, t1, others := u.site.Source, u.site.Targets[0], u.site.Targets[1:]
	installPrevious := func() { u.must(installProgram(u.ctx, filepath.Join(previous, "redoubtd"), u.bin)) }
	first := u.safe()
	relay, err := u.site.NewRelay(u.ctx, "relay1")
	u.must(err)
	u.Cleanup(relay.Kill)
	u.must(relay.Start())

	t.Log("a reload does not skip a release")
	u.install("redoubtd")
	u.must(t1.Signal(reloadSignal))
	const step = "upgrade the whole site to 0.6.0 first"
	u.awaitLog(t1, step)
	u.install("redoubt")
	found, _ := u.doctor(t1)
	if !strings.Contains(fmt.Sprint(found), step) {
		t.Errorf("doctor does not name the step: %v", found)
	}

	t.Log("a new host refuses the old relay and the old nodes")
	image := filepath.Join(t.TempDir(), "image")
	u.must(os.WriteFile(image, make([]byte, 1<<20), 0o600))
	newHost, err := u.site.NewHost(u.ctx, "host2", "second", []site.Disk{{Name: "a", Path: image}}, nil, relay)
	u.must(err)
	u.Cleanup(newHost.Kill)
	u.must(newHost.Start())
	u.awaitRefusal(newHost, "relay relay1")
	u.awaitRefusal(newHost, "node "+t1.Name)
	newHost.Kill()
	relay.Kill()

	t.Log("a new node refuses the old nodes")
	u.must(t1.Stop(patience))
	u.must(t1.Start())
	for _, n := range others {
		u.awaitRefusal(t1, "node "+n.Name)
		u.awaitLog(t1, "upgrade "+n.Name+" to 0.6.0 first")
	}
	installPrevious()
	for _, n := range others {
		u.reload(n)
	}
	u.whole(t1)
	u.must(relay.Start())
	u.awaitLeftBehind(t1, "node "+others[0].Name, "node "+others[1].Name, "relay relay1")
	u.install("redoubtd")
	u.reload(relay)
	for _, n := range others {
		u.reload(n)
		u.whole(n)
	}

	t.Log("the new nodes refuse the old host, whose clients keep writing")
	u.awaitRefusal(t1, "host "+host.Name)
	u.awaitLog(t1, "upgrade "+host.Name+" to 0.6.0 first")
	before := u.head()
	u.change(20)
	u.wait(host, "the refusal at the host", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if !strings.Contains(g.GetLink().String(), tooOld) || g.GetCommitted().GetLsn() > uint64(before.LSN) {
			return fmt.Errorf("committed is %v; link %v", g.GetCommitted(), g.GetLink())
		}
		return nil
	})
	installPrevious()
	u.reload(host)
	u.safe()
	u.awaitLeftBehind(t1, "host "+host.Name)
	u.install("redoubtd")
	u.reload(host)
	u.awaitLeftBehind(t1)
	u.change(20)
	u.unbroken(first.LSN, 3)

	// The probes must not look like calls without rights.
	events, err := u.site.Run(u.ctx, "--json", "--socket", t1.AdminSocket(), "events")
	u.must(err)
	if strings.Contains(events, `"denied"`) {
		t.Errorf("the event log has a denied call: %s", events)
	}
}

func (u *upgrade) awaitLog(n *site.Node, text string) {
	u.Helper()
	u.wait(n, "the log of "+n.Name+" to have "+text, func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		if log, err := os.ReadFile(n.LogPath()); err != nil || !strings.Contains(string(log), text) {
			return fmt.Errorf("it ends with %s", n.LogTail(5))
		}
		return nil
	})
}

// awaitRefusal waits until the health of n says that it refuses a peer.
func (u *upgrade) awaitRefusal(n *site.Node, peer string) {
	u.Helper()
	u.wait(n, n.Name+" to refuse "+peer, func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		health := st.GetNode().GetHealth()
		refusal := func(r *adminv1.HealthReason) bool {
			return r.Code == "old-peer" && strings.HasPrefix(r.Text, peer+" ") && r.Hint != ""
		}
		if !slices.ContainsFunc(health.GetReasons(), refusal) {
			return fmt.Errorf("the health is %v", health)
		}
		return nil
	})
}

// awaitLeftBehind waits until doctor names exactly these peers, which are sorted.
func (u *upgrade) awaitLeftBehind(n *site.Node, peers ...string) {
	u.Helper()
	u.wait(n, fmt.Sprintf("doctor to name %q", peers), func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		found, _ := u.doctor(n)
		var named []string
		for _, f := range found {
			if f.Check == "versions" && strings.HasSuffix(f.Text, "will refuse it") && f.Fix != "" {
				peer, _, _ := strings.Cut(f.Text, " runs ")
				named = append(named, peer)
			}
		}
		slices.Sort(named)
		if !slices.Equal(slices.Compact(named), peers) {
			return fmt.Errorf("it reports %v", found)
		}
		return nil
	})
}
