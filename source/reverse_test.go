package source

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/ship"
)

// reverseTo fences g by w, and opens the stream of w's writer.
func reverseTo(t *testing.T, g *Group, w ship.Welcome) ship.Stream {
	t.Helper()
	if err := g.fenced().enter(w); err != nil {
		t.Fatal(err)
	}
	_, s, err := g.replica().open(pki.Identity{Role: pki.RoleTarget, Name: "t1"}, ship.Hello{Epoch: w.Epoch, Lineage: w.Lineage, Disks: g.Disks(), Tail: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

// The other side chooses the size of a delta, and knows nothing of this journal's.
func TestDeltaLargerThanTheJournal(t *testing.T) {
	cfg := nbdConfig(t, "")
	cfg.Groups[0].JournalMax, cfg.Groups[0].FullWait = 4<<20, 20*time.Second
	h, g := openOne(t, cfg)
	defer h.Close()
	s := reverseTo(t, g, fencedBy(g))
	b, head := ship.NewBuilder(g.cfg.Name, 2, ship.NewCompressor(ship.CodecS2)), g.journal.Head().LSN
	var data []byte
	for i := range byte(20) {
		head, data = head+1, bytes.Repeat([]byte{i + 1}, redoubt.MaxWriteData)
		if err := b.Add(&redoubt.Write{LSN: head, Time: 1, Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Len: redoubt.MaxWriteData}, Data: data, CRC: redoubt.Checksum(data)}); err != nil {
			t.Fatal(err)
		}
	}
	d, err := b.Finish()
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	s.Append(d, func(_ redoubt.Position, err error) { done <- err })
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(data))
	if err := g.disks.ReadCurrent(1, got, 0); err != nil || !bytes.Equal(got, data) || g.journal.Head().LSN != head {
		t.Errorf("the disk has write %d, the journal ends at %s: %v", got[0], g.journal.Head(), err)
	}
}

// Lost writes that cannot be saved are overwritten on an operator's word only.
func TestReverseWithoutABranch(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer h.Close()
	w := fencedBy(g)
	if err := g.disks.AppendControl([]redoubt.Write{{Kind: redoubt.KindBaseline}}); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(g.branches.dir(""), nil, 0o600); err != nil { // in the place of the folder
		t.Fatal(err)
	}
	s, word := reverseTo(t, g, w), filepath.Join(g.folder(), "without-branch")
	if err := s.Begin(10); !strings.Contains(redoubt.Hint(err), "touch "+word) || g.Role().Mode != ModeFenced {
		t.Fatalf("%s: %v; hint: %s", g.Role().Mode, err, redoubt.Hint(err))
	}
	if err := g.Blocked(); !strings.Contains(redoubt.Hint(err), "touch "+word) {
		t.Errorf("health does not say why reverse replication waits: %v", err)
	}
	if err := os.WriteFile(word, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.Begin(10); err != nil || g.Role().Mode != ModeReplica {
		t.Fatalf("%s: %v", g.Role().Mode, err)
	}
	if _, err := os.Stat(word); err == nil {
		t.Error("the word stays for the next failover")
	}
}

// A waiver that was not needed must not discard the writes that the next failover loses.
func TestUnusedWaiverExpires(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer h.Close()
	waiver := filepath.Join(g.folder(), noBranchFile)
	expires := func(when string, want bool, event func()) {
		t.Helper()
		if err := os.WriteFile(waiver, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		event()
		if _, err := os.Stat(waiver); (err != nil) != want {
			t.Errorf("%s: expired is %t, want %t", when, err != nil, want)
		}
	}
	expires("replication connects", true, func() { writer{g}.onWelcome(ship.Welcome{Accepted: true, Epoch: g.Role().Epoch}) })
	expires("reverse replication begins", false, func() { reverseTo(t, g, fencedBy(g)) })
	expires("the host becomes the writer", true, func() {
		role := g.Role()
		role.Mode = ModeWriter
		if err := g.authority.saveRole(role); err != nil {
			t.Fatal(err)
		}
	})
}

// A crash can lose the release of the last records. If they stayed, they could fill the journal.
func TestReplicaReleasesItsRecordsWhenAStreamBegins(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer h.Close()
	w := fencedBy(g)
	reverseTo(t, g, w)
	head := g.journal.Head().LSN + 1
	if err := g.disks.Replicate(w.Epoch, []redoubt.Write{{LSN: head, Time: 1, Kind: redoubt.KindBaseline}}); err != nil {
		t.Fatal(err)
	}
	if err := reverseTo(t, g, w).Begin(head + 1); err != nil || g.shipped() != head {
		t.Errorf("the journal keeps what follows %d, and its head is %d: %v", g.shipped(), head, err)
	}
}
