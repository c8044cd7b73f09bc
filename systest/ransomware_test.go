package systest

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

const ledgerSize = 96 << 20

func ledgerText(n int) []byte {
	return bytes.Repeat([]byte("invoice 4711 is due on Monday.\r\n"), n/32)
}

// newKeyStream returns AES-CTR with a key that is thrown away.
func newKeyStream() cipher.Stream {
	block, _ := aes.NewCipher([]byte(rand.Text()[:16]))
	return cipher.NewCTR(block, make([]byte, aes.BlockSize))
}

// newLedgerBed protects a disk full of text, and waits until detection has seen its first point.
func newLedgerBed(t *testing.T, o site.Options) *bed {
	d := redoubt.Disk{ID: 1, Name: "a", Size: ledgerSize}
	b := layBed(t, o, oracle.DefaultMix(), d)
	base := filepath.Join(b.dir, "ledger")
	b.must(errors.Join(os.WriteFile(filepath.Join(b.dir, "a"), ledgerText(ledgerSize), 0o600), os.WriteFile(base, ledgerText(ledgerSize), 0o600), b.model.Close()))
	var err error
	b.model, err = oracle.New(filepath.Join(b.dir, "ledger-model"), []oracle.Disk{{Disk: d, Base: base}})
	b.must(err)
	b.state, err = b.model.State()
	b.must(err)
	b.start()
	b.serve(b.copied())
	b.examined()
	return b
}

// encryptLedger overwrites a range of the disk, given in MiB, with its ciphertext.
func (b *bed) encryptLedger(from, to int) {
	c, keys := b.clients()[1], newKeyStream()
	for off := from << 20; off < to<<20; off += redoubt.MaxWriteData {
		data := ledgerText(redoubt.MaxWriteData)
		keys.XORKeyStream(data, data)
		b.must(c.Write(data, uint64(off), false))
	}
	b.must(c.Flush())
}

// detectingNode returns the node that examines the group, once it is a running one.
func (b *bed) detectingNode() *site.Node {
	n, err := b.site.AnyTarget()
	b.must(err)
	b.wait(n, "a running owner", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		owner, err := b.site.Node(g.GetOwner())
		if err == nil {
			n, err = owner, owner.Check()
		}
		return err
	})
	return n
}

// awaitDetection lists the suspicions on the group's owner until done is satisfied.
func (b *bed) awaitDetection(what string, done func(*adminv1.ListSuspicionsResponse) bool) *adminv1.ListSuspicionsResponse {
	b.Helper()
	for deadline := time.Now().Add(2 * patience); ; time.Sleep(time.Second) {
		r := &adminv1.ListSuspicionsResponse{}
		err := b.site.Call(b.ctx, b.detectingNode(), r, "suspicion", "list", groupName)
		if err == nil && done(r) {
			return r
		}
		if time.Now().After(deadline) {
			b.Fatalf("waiting for %s: %v, %v", what, r, err)
		}
	}
}

// examined waits until detection has examined every write so far.
func (b *bed) examined() *adminv1.ListSuspicionsResponse {
	b.Helper()
	_, g, err := b.site.Status(b.ctx, b.site.Source)
	b.must(err)
	return b.awaitDetection("the writes to be examined", func(r *adminv1.ListSuspicionsResponse) bool {
		p, err := redoubt.ParsePosition(r.GetDetection().GetExaminedPoint())
		return err == nil && uint64(p.LSN) >= g.GetHead().GetLsn()
	})
}

// keptPoint waits for a suspicion whose clean point is pinned, and returns that point.
func (b *bed) keptPoint() redoubt.Position {
	b.Helper()
	r := b.awaitDetection("a pinned clean point", func(r *adminv1.ListSuspicionsResponse) bool {
		return len(r.Suspicions) > 0 && r.Suspicions[0].KeptUntil != nil
	})
	p, err := redoubt.ParsePosition(r.Suspicions[0].CleanPoint)
	b.must(err)
	return p
}

// judgeLatestClean opens latest-clean in a test failover, which must have the content of want.
func (b *bed) judgeLatestClean(n *site.Node, want redoubt.Position) {
	b.Helper()
	r := &adminv1.TestFailoverResponse{}
	b.must(b.site.Call(b.ctx, n, r, "failover", "test", groupName, "--at", "latest-clean"))
	if got := r.Export.GetPosition(); got.GetLsn() != uint64(want.LSN) {
		b.Fatalf("latest-clean is %v, want %s", got, want)
	}
	b.judge(r.Export.Disks, want)
	b.must(b.site.Call(b.ctx, n, nil, "failover", "cleanup", groupName, r.Export.Id))
}

func underSuspicion(g *adminv1.Group) bool {
	return slices.ContainsFunc(g.GetHealth().GetReasons(), func(r *adminv1.HealthReason) bool { return r.Code == "mass-encryption" })
}

func TestEncryptionIsDetectedAndUndone(t *testing.T) {
	b := newLedgerBed(t, site.Options{})
	n, web := b.site.Targets[0], inbox.Web(t, inbox.Options{})
	url := filepath.Join(b.dir, "url")
	b.must(os.WriteFile(url, []byte(web.Addr), 0o600))
	b.must(b.site.Call(b.ctx, n, nil, "alert", "setup", "--webhook", url, "--hold", "1h"))
	b.must(b.clients()[1].Write(bytes.ToUpper(ledgerText(4096)), 0, true))
	before := b.safe()
	b.judgeLatestClean(n, before)

	b.encryptLedger(0, 32)
	clean := b.keptPoint()
	if clean.LSN > before.LSN {
		t.Fatalf("the clean point is %s, but the encryption began after %s", clean, before)
	}
	b.encryptLedger(32, 64)
	if r := b.examined(); len(r.Suspicions) != 1 || r.Suspicions[0].CleanPoint != clean.String() {
		t.Errorf("more encryption changed the suspicions to %v", r.Suspicions)
	}
	b.until(func() bool {
		return slices.ContainsFunc(web.Accepted(), func(m inbox.Message) bool { return strings.Contains(m.Body, "mass-encryption") })
	})
	for command, want := range map[string]string{"points": "SUSPECT", "retention show": "suspicion-1", "events --object": "ransomware"} {
		out, err := b.site.Run(b.ctx, append(append([]string{"--socket", n.AdminSocket()}, strings.Fields(command)...), groupName)...)
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("redoubt %s does not show %q: %v\n%s", command, want, err, out)
		}
	}
	c, err := admin.Dial("unix:"+n.AdminSocket(), nil)
	b.must(err)
	defer c.Close()
	past, err := c.GetTimeline(b.ctx, &adminv1.GetTimelineRequest{Group: groupName})
	if !slices.ContainsFunc(past.GetEvents(), func(e *adminv1.TimelineEvent) bool { return e.Kind == "suspicion" && e.Point == clean.String() }) {
		t.Errorf("the timeline has no suspicion: %v, %v", past.GetEvents(), err)
	}
	if _, g, err := b.site.Status(b.ctx, b.site.Source); err != nil || underSuspicion(g) {
		t.Errorf("the host was told of the suspicion: %v, %v", g.GetHealth(), err)
	}
	if b.site.Call(b.ctx, b.site.Source, nil, "suspicion", "dismiss", groupName, "1") == nil {
		t.Error("the host dismissed the suspicion")
	}

	// Cancelling the request of a dismissal reopens the suspicion.
	b.must(b.site.Call(b.ctx, n, nil, "safeguards", "set", "--delay", "1h"))
	b.must(b.site.Call(b.ctx, n, nil, "suspicion", "dismiss", groupName, "1"))
	b.must(b.site.Call(b.ctx, n, nil, "request", "cancel", "--all"))
	b.judgeLatestClean(n, clean)

	// A failover to the clean point leaves the suspicion behind, but a change of its point does not.
	b.site.Source.Kill()
	for _, command := range []string{"unplanned", "change"} {
		r := &adminv1.ListSuspicionsResponse{}
		b.must(b.site.Call(b.ctx, n, nil, "failover", command, groupName, "--at", "latest-clean"))
		b.must(b.site.Call(b.ctx, n, r, "suspicion", "list"))
		_, g, err := b.site.Status(b.ctx, n)
		if b.must(err); len(r.Suspicions) != 1 || r.Suspicions[0].State != "bypassed" || underSuspicion(g) {
			t.Fatalf("after failover %s: %v, health %v", command, r.Suspicions, g.Health)
		}
		b.judge(g.Disks, clean)
	}
	closed := &adminv1.CloseSuspicionResponse{}
	b.must(b.site.Call(b.ctx, n, closed, "suspicion", "resolve", groupName, "1"))
	if s := closed.Suspicion; s.State != "resolved" || s.KeptUntil == nil {
		t.Errorf("the resolved suspicion is %v", s)
	}
}

// Neither half of this attack is enough for a suspicion. Between them, the history is pruned and
// the group's owner dies.
func TestCleanPointSurvivesPruningAndItsOwner(t *testing.T) {
	b := newLedgerBed(t, site.Options{})
	before, n := b.safe(), b.detectingNode()
	b.must(b.site.Call(b.ctx, n, nil, "retention", "set", groupName, "every=1s,bookmarks=1s"))
	b.encryptLedger(0, 13)
	first := b.safe()
	b.examined()
	for deadline := time.Now().Add(3 * patience); ; time.Sleep(2 * time.Second) {
		b.must(b.clients()[1].Write(ledgerText(4096), ledgerSize-4096, true))
		if err := b.site.Call(b.ctx, n, nil, "retention", "pin", groupName, "probe", fmt.Sprint(first)); err != nil {
			break // The point has been pruned.
		}
		b.must(b.site.Call(b.ctx, n, nil, "retention", "unpin", groupName, "probe"))
		if time.Now().After(deadline) {
			t.Fatal("the history was not pruned")
		}
	}
	if r := b.examined(); len(r.Suspicions) > 0 {
		t.Fatalf("the first half raised %v", r.Suspicions)
	}
	n.Kill()
	b.encryptLedger(13, 26)
	if clean := b.keptPoint(); clean != before {
		t.Fatalf("the clean point is %s, want %s", clean, before)
	}
	n = b.detectingNode()
	b.judgeLatestClean(n, before)

	b.must(b.site.Call(b.ctx, n, nil, "suspicion", "dismiss", groupName, "1"))
	b.encryptLedger(26, 50)
	if r := b.examined(); len(r.Suspicions) != 1 || r.Suspicions[0].KeptUntil != nil {
		t.Errorf("after a false alarm and as much again: %v", r)
	}
	kept := &adminv1.GetRetentionResponse{}
	b.must(b.site.Call(b.ctx, n, kept, "retention", "show", groupName))
	if len(kept.Pins) > 1 {
		t.Errorf("the pins are %v, want at most that of the new writes", kept.Pins)
	}
	policy := filepath.Join(b.dir, "off.yaml")
	b.must(os.WriteFile(policy, []byte("name: scratch\ndetection_off: [g]\n"), 0o600))
	b.must(b.site.Call(b.ctx, n, nil, "policy", "put", policy))
	b.awaitDetection("detection to be off", func(r *adminv1.ListSuspicionsResponse) bool { return r.GetDetection().GetOff() })
}
