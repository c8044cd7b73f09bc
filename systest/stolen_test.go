package systest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// lockBed is a site with some history, whose points an intruder tries to destroy.
type lockBed struct {
	*bed
	client *admin.Client      // of the first node, through its socket
	points []redoubt.Position // that must survive if the group is locked, oldest first
}

func newLockBed(t *testing.T, nodes int, lock bool) *lockBed {
	b := &lockBed{bed: layBed(t, site.Options{Targets: nodes}, oracle.DefaultMix(), tinyDisk, redoubt.Disk{ID: 2, Name: "b", Size: 1 << 20})}
	for _, n := range b.site.Nodes() { // the calls about VMs must not reach this computer's libvirt
		text, err := os.ReadFile(n.Config())
		b.must(err)
		b.must(os.WriteFile(n.Config(), fmt.Appendf(text, "libvirt: {socket: %s/no-libvirt}\n", n.Dir), 0o600))
	}
	b.start()
	b.serve(b.copied())
	first := b.site.Targets[0]
	var err error
	b.client, err = admin.Dial("unix:"+first.AdminSocket(), nil)
	b.must(err)
	t.Cleanup(b.client.Close)
	b.change(10)
	b.points = []redoubt.Position{b.safe()}
	if !lock {
		b.change(10)
		b.safe()
		return b
	}
	b.must(b.site.Call(b.ctx, first, nil, "retention", "lock-settings", "--grace", "1s", "--interval", "1s"))
	b.must(b.site.Call(b.ctx, first, nil, "retention", "lock", groupName, "1h", "--yes"))
	b.wait(first, "four firmly locked points", func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		b.change(3)
		l := b.lock()
		if l.GetFirmPeriod().AsDuration() == 0 || len(l.LockedPoints) < 4 {
			return fmt.Errorf("lock %v", l)
		}
		b.points = nil
		for _, text := range l.LockedPoints {
			var p redoubt.Position
			_, err := fmt.Sscanf(text, "%d:%d", &p.Epoch, &p.LSN)
			b.must(err)
			b.points = append(b.points, p)
		}
		return nil
	})
	b.change(10)
	b.safe()
	return b
}

func (b *lockBed) lock() *adminv1.RetentionLock {
	r, err := b.client.GetRetention(b.ctx, &adminv1.GetRetentionRequest{Group: groupName, ListLockedPoints: true})
	b.must(err)
	return r.GetLock()
}

func (b *lockBed) running() []*site.Node {
	return slices.DeleteFunc(slices.Clone(b.site.Targets), func(n *site.Node) bool { return !n.Alive() })
}

func (b *lockBed) leader() (n *site.Node) {
	b.wait(b.site.Targets[0], "a leader", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) (err error) {
		n, err = b.site.Node(leader(st))
		return err
	})
	return n
}

// follower returns the credentials of a node that is not the leader.
func (b *lockBed) follower() *intruder {
	n := b.site.Targets[1]
	if n == b.leader() {
		n = b.site.Targets[2]
	}
	return b.intruder(filepath.Join(n.Dir, "id"))
}

func (b *lockBed) operator() *intruder {
	dir := filepath.Join(b.dir, "mallory")
	b.must(b.site.Issue(b.ctx, "operator", "mallory", dir))
	return b.intruder(dir)
}

// prune runs a pruning pass and compaction now, instead of within a minute.
func (b *lockBed) prune() {
	b.callAll("target.retain", []byte(groupName))
	b.callAll("target.compact", compactNow)
}

func (b *lockBed) callAll(method string, body []byte) {
	in := b.follower()
	for _, n := range b.running() {
		_, err := in.call(in.peer, n, method, body)
		b.must(err)
	}
}

// readable exports both disks at p, and compares them with the oracle.
func (b *lockBed) readable(p redoubt.Position) error {
	b.must(b.state.Seek(p))
	for _, d := range b.disks {
		path := filepath.Join(b.dir, "exported")
		b.must(os.RemoveAll(path))
		if err := b.site.Call(b.ctx, b.site.Targets[0], nil, "export", "--to", path, groupName+"/"+d.Name, "--at", p.String()); err != nil {
			return err
		}
		if err := b.state.Judge(d.ID, path); err != nil {
			return err
		}
	}
	return nil
}

// survived prunes what can be pruned, and fails unless all points are still locked and right.
func (b *lockBed) survived(whom string) {
	b.Helper()
	b.prune()
	locked := b.lock().GetLockedPoints()
	for _, p := range b.points {
		if err := b.readable(p); err != nil || !slices.Contains(locked, p.String()) {
			b.Fatalf("point %s did not survive %s: %v; locked are %v", p, whom, err, locked)
		}
	}
}

// recorded waits until the event log has these events of a person, each as "ACTION" or "ACTION OUTCOME".
func (b *lockBed) recorded(person string, want ...string) {
	b.Helper()
	b.wait(b.site.Targets[0], "the events of "+person, func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		r, err := b.client.ListEvents(b.ctx, &adminv1.ListEventsRequest{Person: person, Limit: 1000})
		if err != nil {
			return err
		}
		missing := slices.DeleteFunc(slices.Clone(want), func(w string) bool {
			return slices.ContainsFunc(r.Events, func(e *adminv1.Event) bool { return w == e.Action || w == e.Action+" "+e.Outcome })
		})
		if len(missing) > 0 {
			return errors.New("missing: " + strings.Join(missing, ", "))
		}
		return nil
	})
}

// callsWithEffects returns the methods that the event log must record.
func callsWithEffects() (methods []string) {
	for _, c := range parseAdminCalls() {
		options, _ := adminMethods().ByName(protoreflect.Name(c.method)).Options().(*descriptorpb.MethodOptions)
		if options.GetIdempotencyLevel() != descriptorpb.MethodOptions_NO_SIDE_EFFECTS {
			methods = append(methods, c.method)
		}
	}
	return methods
}

func (b *lockBed) removed(n *site.Node) {
	b.healed(b.site.Targets[0], n)
	n.Kill() // its certificate is revoked, so it may never learn of its removal
}

// The credentials of a host, an operator and a node each call everything that exists.
func TestLockedPointsSurviveStolenCredentials(t *testing.T) {
	b := newLockBed(t, 5, true)
	server, t4, t5 := "https://"+b.site.Targets[0].Addr, b.site.Targets[3], b.site.Targets[4]

	t.Log("---- a host")
	host := b.intruder(filepath.Join(b.site.Source.Dir, "id"))
	host.callAdmin(server, t5.Name)
	if host.callDaemons() == 0 {
		t.Error("no call of the host was answered")
	}
	b.survived("a host's certificate")
	b.recorded("source/s1", "GetStatus denied")

	t.Log("---- an operator")
	t5.Kill()
	b.seenDead(b.site.Targets[0], t5)
	b.refused(b.site.Targets[0], "could not be read without this node", "host", "revoke", t4.Name)
	b.must(t5.Start())
	b.wait(b.site.Targets[0], "the return of "+t5.Name, func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		if slices.ContainsFunc(st.Cluster, func(n *adminv1.ClusterNode) bool { return !n.Alive }) {
			return errors.New("a node is down")
		}
		return nil
	})
	b.operator().callAdmin(server, t5.Name)
	b.removed(t5)
	b.survived("an operator's certificate")
	b.recorded("operator/mallory", append(callsWithEffects(), "SetRetention ok", "CommitFailover ok", "ReplaceNode ok",
		"ConfirmClock denied", "UnlockRetention failed", "UnprotectGroup failed", "ForgetGroup failed", "RemoveNode failed")...)

	t.Log("---- a node")
	node := b.follower()
	node.forgePruning()
	node.forgeCommands()
	node.callDaemons()
	node.callAdmin(server, t4.Name)
	b.removed(t4)
	b.survived("a node's certificate")
	b.recorded("target/"+node.cred.Identity().Name, append(callsWithEffects(), "ThinSegments denied", "Compact denied", "LevelShards denied", "ReportShards denied",
		"RemoveNode denied", "PutNode denied", "AnnounceNode denied", "TickLockClock denied", "UnprotectGroup failed")...)

	// These come last, because the group cannot fail back after them.
	t.Log("---- root on the host")
	host.callAdmin("unix:"+b.site.Source.AdminSocket(), t4.Name)
	b.survived("root on the host")
	node.forgeSegment()
	b.survived("a forged segment")

	if r := b.catalog().Retention(groupName); r.FreedBytes == 0 {
		t.Error("nothing was pruned, so the lock was not put to the test")
	}
	// Nothing got past the leader, so no node had a reason to distrust the catalog.
	denied, err := b.client.ListEvents(b.ctx, &adminv1.ListEventsRequest{Outcome: "denied", Limit: 1000})
	b.must(err)
	for _, e := range denied.Events {
		if e.Action == "FreeLockedData" {
			t.Errorf("node %s: %s", e.Node, e.Text)
		}
	}
	if err := b.site.Call(b.ctx, b.site.Targets[0], nil, "events", "verify"); err != nil {
		t.Error(err)
	}
}

// Without a lock, the same calls destroy the points.
func TestUnlockedPointsFallToStolenCredentials(t *testing.T) {
	for name, attack := range map[string]func(*lockBed){
		"operator": func(b *lockBed) { b.operator().callAdmin("https://"+b.site.Targets[0].Addr, "nowhere") },
		"node":     func(b *lockBed) { b.until(b.follower().forgePruning) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newLockBed(t, 3, false)
			b.must(b.readable(b.points[0]))
			attack(b)
			b.until(func() bool { return b.readable(b.points[0]) != nil }) // caches can hide the loss for a moment
		})
	}
}
