package systest

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// The kinds of writes whose traces are searched for. Each has its own range of the disk.
var markerKinds = []string{"protected", "test", "production", "reversed", "unstored"}

const markerSize = 256 << 10

// markerBed writes markers, and remembers in which files of the nodes it has seen them.
//
// A marker is random, so that it is stored uncompressed. Each of its blocks starts with the bed's tag
// and the marker's kind, so that it is found wherever erasure coding has cut it.
type markerBed struct {
	*abroad
	tag     []byte
	written map[string][]byte // by kind
	seen    map[string]bool   // "KIND in PATH"
}

func (b *markerBed) mark(x *adminv1.Disk, kind string) {
	b.Helper()
	marker, i := make([]byte, markerSize), slices.Index(markerKinds, kind)
	_, _ = rand.Read(marker) // never fails
	for block := range slices.Chunk(marker, 4096) {
		block[copy(block, b.tag)] = byte(i)
	}
	b.put(x, marker, uint64(i*markerSize))
	b.written[kind] = marker
}

// expect fails unless the disk has these markers.
func (b *markerBed) expect(x *adminv1.Disk, kinds ...string) {
	b.Helper()
	c, err := oracle.Dial(b.ctx, x.Socket, x.Export)
	b.must(err)
	got := make([]byte, markerSize)
	for _, kind := range kinds {
		_, err := c.ReadAt(got, int64(slices.Index(markerKinds, kind)*markerSize))
		if b.must(err); !bytes.Equal(got, b.written[kind]) {
			b.Fatalf("%s lacks the marker %q", x.Socket, kind)
		}
	}
	b.must(c.Close())
}

// search looks through everything in the nodes' directories, including their logs.
func (b *markerBed) search() {
	b.Helper()
	for _, n := range b.site.Targets {
		b.searchIn(n.Dir)
	}
}

func (b *markerBed) searchIn(dir string) {
	b.Helper()
	b.must(filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			err = b.searchFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // a running node has removed it
			return nil
		}
		return err
	}))
}

func (b *markerBed) searchFile(path string) (err error) {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	buf := make([]byte, 1<<20+len(b.tag)) // the pieces overlap
	for off := int64(0); ; off += 1 << 20 {
		if off, err = f.Seek(off, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			return nil
		} else if err != nil {
			return err
		}
		n, err := f.ReadAt(buf, off)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		for _, after := range bytes.Split(buf[:n], b.tag)[1:] {
			kind := "a part"
			if len(after) > 0 && int(after[0]) < len(markerKinds) {
				kind = markerKinds[after[0]]
			}
			b.seen[kind+" in "+path] = true
		}
	}
}

func (b *markerBed) sightings() string { return strings.Join(slices.Sorted(maps.Keys(b.seen)), "\n") }

// restart searches after a kill -9 of the node, and again after a clean stop, which has applied its journals.
func (b *markerBed) restart(n *site.Node, open func()) {
	b.Helper()
	n.Kill()
	b.search()
	b.must(n.Start())
	open()
	b.must(n.Stop(time.Minute))
	b.search()
	b.must(n.Start())
	open()
}

// spreadMarkers sends markers along every path on which a node stores disk content. It returns the
// directory that holds the unreplicated one.
func spreadMarkers(t *testing.T, o site.Options) (b *markerBed, unstored string) {
	base := layBed(t, o, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: 3 << 20})
	base.start()
	first, others := base.site.Targets[0], base.site.Targets[1:]
	b = &markerBed{abroad: &abroad{bed: base, prod: first, blocks: 512}, tag: []byte(rand.Text()[:16]), written: map[string][]byte{}, seen: map[string]bool{}}
	b.mark(disk(t, b.copied().Disks, "a"), "protected")
	_, g, err := b.site.Status(b.ctx, b.site.Source)
	b.must(err)
	b.committed(at(g.Head).LSN)

	test := &adminv1.TestFailoverResponse{}
	b.must(b.site.Call(b.ctx, first, test, "failover", "test", groupName, "--hydrate"))
	b.mark(test.Export.Disks[0], "test")
	b.restart(first, func() {
		b.expect(b.hydrated(first, "the hydrated test", (*adminv1.Hydration).GetComplete).Disks[0], "protected", "test")
	})
	b.must(b.site.Call(b.ctx, first, nil, "failover", "cleanup", groupName, test.Export.Id))

	b.must(b.site.Call(b.ctx, first, nil, "failover", "unplanned", groupName))
	b.mark(b.served(first), "production")
	b.reversed()
	b.mark(b.served(first), "reversed")
	b.store(1)
	b.restart(first, func() { b.expect(b.served(first), "protected", "production", "reversed") })

	_, g, err = b.site.Status(b.ctx, first)
	b.must(err)
	x := b.served(first)
	b.site.Source.Kill()
	for _, n := range others {
		n.Kill()
	}
	b.mark(x, "unstored")
	first.Kill()
	b.search()
	for _, n := range others {
		b.must(n.Start())
	}
	b.takeOver(others[0], at(g.Head))
	b.must(first.Start())
	b.wait(first, "the unreplicated writes as a branch", func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		dirs, err := filepath.Glob(filepath.Join(first.Dir, "data", "exports", groupName, "unstored-*"))
		if len(dirs) != 1 {
			return fmt.Errorf("directories %v: %w", dirs, err)
		}
		unstored = dirs[0]
		return b.site.Call(b.ctx, first, test, "failover", "test", groupName, "--branch", filepath.Base(unstored))
	})
	b.expect(test.Export.Disks[0], "protected", "production", "reversed", "unstored")
	for _, n := range b.site.Targets {
		n.Kill()
	}
	b.search()
	return b, unstored
}

func TestMarkerIsInNoFileOfANode(t *testing.T) {
	b, unstored := spreadMarkers(t, site.Options{})
	if len(b.seen) > 0 {
		t.Fatalf("found plaintext:\n%s", b.sightings())
	}

	if _, err := b.site.Run(b.ctx, "journal", "verify", filepath.Join(unstored, "journal")); err == nil || !strings.Contains(err.Error(), "the journal is encrypted") {
		t.Errorf("verifying the encrypted journal: %v", err)
	}
	plain, wrongKey := filepath.Join(b.dir, "plain"), filepath.Join(b.dir, "wrong-key")
	b.must(os.WriteFile(wrongKey, []byte("AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX"), 0o600))
	if _, err := b.site.Run(b.ctx, "export", "decrypt", unstored, plain, "--key", wrongKey); err == nil || !strings.Contains(err.Error(), "wrong key") {
		t.Errorf("decrypting with a wrong key: %v", err)
	}
	_, err := b.site.Run(b.ctx, "export", "decrypt", unstored, plain, "--key", b.site.RecoveryKey())
	b.must(err)
	_, err = b.site.Run(b.ctx, "journal", "verify", filepath.Join(plain, "journal"))
	b.must(err)
	if b.searchIn(plain); !strings.Contains(b.sightings(), "unstored in ") {
		t.Errorf("the decrypted copy has only:\n%s", b.sightings())
	}
}

// This is the control: without encryption, the same search finds each marker wherever it is stored.
func TestMarkerIsFoundWithoutEncryption(t *testing.T) {
	b, _ := spreadMarkers(t, site.Options{Unencrypted: true})
	for _, want := range []string{
		`protected in .*/data/target/`, `protected in .*/test-.*/disk-1.data`,
		`test in .*/test-.*/journal/seg-`, `test in .*/test-.*/disk-1.data`,
		`production in .*/epoch-2/journal/seg-`, `production in .*/epoch-2/disk-1.data`, `production in .*/data/target/`,
		`reversed in .*/epoch-2/journal/seg-`, `reversed in .*/data/target/`,
		`unstored in .*/unstored-.*/journal/seg-`, `unstored in .*/test-.*/journal/seg-`,
	} {
		if !regexp.MustCompile(want).MatchString(b.sightings()) {
			t.Errorf("nothing matches %q", want)
		}
	}
	if t.Failed() {
		t.Log(b.sightings())
	}
}
