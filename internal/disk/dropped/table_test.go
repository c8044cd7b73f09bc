package dropped

import (
	"bytes"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

const (
	sector   = redoubt.SectorSize
	diskSize = 16 << 20
)

var wholeDisk = []redoubt.Extent{{Len: diskSize}}

// fixture is a real journal and its table, with a disk in memory.
type fixture struct {
	testing.TB
	dir     string
	journal *journal.Journal
	cursor  *journal.Cursor
	table   *Table

	content    []byte
	written    [diskSize / sector]bool
	beforeRead func()
}

func newFixture(t testing.TB) *fixture {
	f := &fixture{TB: t, dir: t.TempDir(), content: make([]byte, diskSize), beforeRead: func() {}}
	f.open()
	t.Cleanup(f.close)
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) path(name string) string { return filepath.Join(f.dir, "dropped", name) }

func (f *fixture) open() {
	var err error
	f.table = NewTable(f.path(""), slog.New(slog.NewTextHandler(f.Output(), nil)))
	f.journal, err = journal.Open(filepath.Join(f.dir, "journal"), journal.Options{
		Create: true, Start: redoubt.Position{Epoch: 1}, SegmentSize: journal.MinSegmentSize, BeforeTrim: f.table.BeforeTrim})
	f.must(err)
	f.table.Attach(f.journal)
	f.cursor, err = f.journal.Cursor("target", 0)
	f.must(err)
}

// close saves nothing of the table, and so is like a crash.
func (f *fixture) close() {
	f.must(f.journal.Close())
	f.table.Close()
}

func (f *fixture) Err() error { return nil }

func (f *fixture) ReadCurrent(_ redoubt.DiskID, p []byte, off uint64) error {
	f.beforeRead()
	copy(p, f.content[off:])
	return nil
}

func (f *fixture) write(kind redoubt.Kind, off, n uint64) {
	w := redoubt.Write{Disk: 1, Kind: kind, Extent: redoubt.Extent{Off: off, Len: n}}
	if clear(f.content[off:][:n]); kind == redoubt.KindWrite {
		w.Data = f.content[off:][:n]
		_, _ = rand.NewChaCha8([32]byte{byte(f.journal.Head().LSN)}).Read(w.Data)
		w.CRC = redoubt.Checksum(w.Data)
	}
	for i := range n / sector {
		f.written[off/sector+i] = true
	}
	f.must(f.journal.Append([]redoubt.Write{w}))
}

// trim releases all records, and waits until those from before the call have left the journal.
func (f *fixture) trim(release func(redoubt.LSN) error) {
	last := f.journal.Head().LSN
	for range 5 {
		f.write(redoubt.KindWrite, diskSize-redoubt.MaxWriteData, redoubt.MaxWriteData)
	}
	f.must(f.journal.SetApplied(f.journal.Head().LSN))
	f.must(release(f.journal.Head().LSN))
	for f.journal.Tail() <= last {
		time.Sleep(time.Millisecond)
	}
}

func (f *fixture) damaged() []redoubt.Extent {
	p := make([]byte, diskSize)
	damaged, err := f.table.Read(f, 1, p, 0)
	if f.must(err); !bytes.Equal(p, f.content) {
		f.Fatal("Read returned other data than the disk has")
	}
	return damaged
}

func (f *fixture) checkNarrowed() {
	f.Helper()
	var got [diskSize / sector]bool
	for _, e := range f.table.Narrow(1, wholeDisk) {
		for off := e.Off; off < e.End(); off += sector {
			got[off/sector] = true
		}
	}
	if got != f.written {
		f.Fatal("Narrow does not return exactly the written sectors")
	}
}

func TestTableFollowsRandomWrites(t *testing.T) {
	f, r := newFixture(t), rand.New(rand.NewPCG(1, 2))
	for round := range 9 {
		for range 40 {
			kind := []redoubt.Kind{redoubt.KindWrite, redoubt.KindWrite, redoubt.KindZero, redoubt.KindTrim}[r.IntN(4)]
			f.write(kind, r.Uint64N(diskSize/sector/2)*sector, (1+r.Uint64N(1<<r.IntN(10)))*sector)
		}
		switch round % 3 {
		case 0:
			f.trim(f.cursor.GiveUp)
		case 1: // replicated during the catch-up
			f.trim(f.cursor.Ack)
		}
		if round%2 == 0 {
			f.close()
			f.open()
		}
		f.checkNarrowed()
		intact := slices.Clone(f.content)
		var want []redoubt.Extent
		for i := uint64(round); i < diskSize/sector; i += 101 {
			if f.content[i*sector+r.Uint64N(sector)] ^= 1; f.written[i] {
				want = append(want, redoubt.Extent{Off: i * sector, Len: sector})
			}
		}
		if got := f.damaged(); !slices.Equal(got, want) {
			t.Fatalf("round %d: damaged ranges are %v, want %v", round, got, want)
		}
		f.content = intact
	}
	gap, _ := f.journal.Gap()
	_, err := f.journal.CloseGap(gap.Serial)
	f.must(err)
	f.table.Sweep()
	if _, err := os.Stat(f.path("")); err == nil {
		t.Error("the table has outlived its gap")
	}
}

func TestBusySectorDoesNotHideItsNeighbour(t *testing.T) {
	f := newFixture(t)
	f.write(redoubt.KindWrite, 0, 2*sector)
	f.trim(f.cursor.GiveUp)
	f.beforeRead = func() { f.write(redoubt.KindWrite, 0, sector) }
	f.content[sector]++
	if got, want := f.damaged(), []redoubt.Extent{{Off: sector, Len: sector}}; !slices.Equal(got, want) {
		t.Errorf("damaged ranges are %v, want %v", got, want)
	}
}

func TestRangesWithoutData(t *testing.T) {
	f := newFixture(t)
	copied, grown := redoubt.Extent{Off: 4096, Len: 1 << 20}, redoubt.Extent{Off: 2 << 20, Len: 1 << 20}
	f.must(f.journal.Append([]redoubt.Write{{Disk: 2, Kind: redoubt.KindCopy, Extent: copied}, {Disk: 3, Kind: redoubt.KindTrim, Extent: redoubt.Extent{Len: 64 << 30}}}))
	f.trim(f.cursor.GiveUp)
	f.must(f.table.Include(2, []redoubt.Extent{grown}))
	f.close()
	f.open()
	if got, want := f.table.Narrow(2, wholeDisk), []redoubt.Extent{copied, grown}; !slices.Equal(got, want) {
		t.Errorf("ranges to copy are %v, want %v", got, want)
	}
	if n := f.table.store.disk(3).Stored.GetCardinality(); n > 1 {
		t.Errorf("one trim takes %d pages", n)
	}
}

// A table that cannot be trusted must neither leave sectors out nor report damage.
func TestDamagedTable(t *testing.T) {
	changes := map[string]func(path string, older, current []byte) error{
		"deleted":   func(path string, _, _ []byte) error { return os.Remove(path) },
		"older":     func(path string, older, _ []byte) error { return os.WriteFile(path, older, 0o600) },
		"truncated": func(path string, _, b []byte) error { return os.Truncate(path, int64(len(b)/2)) },
		"flipped": func(path string, _, b []byte) error {
			b[len(b)-20] ^= 1
			return os.WriteFile(path, b, 0o600)
		},
	}
	for name, change := range changes {
		for _, file := range []string{indexFile, "disk-1"} {
			t.Run(name+" "+file, func(t *testing.T) {
				f := newFixture(t)
				var versions [2][]byte
				for i := range versions {
					f.write(redoubt.KindWrite, 0, uint64(i+1)*sector)
					f.trim(f.cursor.GiveUp)
					f.close()
					var err error
					versions[i], err = os.ReadFile(f.path(file))
					if f.must(err); i == 1 {
						f.must(change(f.path(file), versions[0], versions[1]))
					}
					f.open()
				}
				if got := f.table.Narrow(1, wholeDisk); !slices.Equal(got, wholeDisk) || f.table.Complete() || f.damaged() != nil {
					t.Errorf("ranges to copy: %v, complete: %t, damaged: %v", got, f.table.Complete(), f.damaged())
				}
				f.trim(f.cursor.GiveUp)
			})
		}
	}
}

func TestCrashBetweenPagesAndIndex(t *testing.T) {
	f := newFixture(t)
	f.write(redoubt.KindWrite, 0, sector)
	f.trim(f.cursor.GiveUp)
	f.table.BeforeTrim(f.journal, f.journal.Head().LSN)
	older, err := os.ReadFile(f.path(indexFile))
	f.must(err)
	f.write(redoubt.KindWrite, 0, 2*sector)
	f.write(redoubt.KindWrite, 1<<20, sector)
	f.table.BeforeTrim(f.journal, f.journal.Head().LSN)
	f.close()
	f.must(os.WriteFile(f.path(indexFile), older, 0o600))
	f.open()
	if f.checkNarrowed(); f.damaged() != nil {
		t.Errorf("damaged ranges: %v", f.damaged())
	}
}

func TestFileRolledBackWhileInUse(t *testing.T) {
	for _, savedAgain := range []bool{false, true} {
		f := newFixture(t)
		f.write(redoubt.KindWrite, 0, sector)
		f.trim(f.cursor.GiveUp)
		older, err := os.ReadFile(f.path("disk-1"))
		f.must(err)
		f.write(redoubt.KindWrite, sector, sector)
		f.table.BeforeTrim(f.journal, f.journal.Head().LSN)
		if f.must(os.WriteFile(f.path("disk-1"), older, 0o600)); savedAgain {
			f.table.BeforeTrim(f.journal, f.journal.Head().LSN)
		}
		if got := f.table.Narrow(1, wholeDisk); !slices.Equal(got, wholeDisk) {
			t.Errorf("saved again: %t, ranges to copy: %v", savedAgain, got)
		}
	}
}

// A table can be rebuilt from the journal, except for the data that a grown disk already held.
func TestRebuildAfterGrowth(t *testing.T) {
	for _, withData := range []bool{false, true} {
		f := newFixture(t)
		f.must(f.journal.Append([]redoubt.Write{{Disk: 1, Kind: redoubt.KindResize, Extent: redoubt.Extent{Off: diskSize}}}))
		if f.must(f.cursor.GiveUp(1)); withData {
			f.must(f.table.Include(1, wholeDisk))
		}
		f.close()
		f.must(os.RemoveAll(f.path("")))
		f.open()
		if got := f.table.Narrow(1, wholeDisk); (len(got) > 0) != withData {
			t.Errorf("grown with data: %t, ranges to copy: %v", withData, got)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"version":1,"disks":{"1":{"stored":"OjAAAAEAAAAAAAAAEAAAAAcA"}}}`))
	f.Add(new(page).encode(0, 7)[:offCRC])
	f.Fuzz(func(t *testing.T, body []byte) {
		sum := le.AppendUint32(nil, redoubt.Checksum(body))
		if p, saved, err := decodePage(slices.Concat(body, sum), 0); err == nil && !bytes.HasPrefix(p.encode(0, saved), body) {
			t.Error("a page encodes differently after decoding")
		}
		x, _ := decodeIndex(slices.Concat(sum, body))
		for _, d := range x.Disks {
			if _, err := d.Stored.MarshalText(); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestSectorsWithTheirOwnCRCAreToldApart(t *testing.T) {
	withCRC := func(fill byte) []byte {
		data := bytes.Repeat([]byte{fill}, sector-4)
		return le.AppendUint32(data, redoubt.Checksum(data))
	}
	if mismatches(redoubt.Extent{Len: sector}, []entry{checksum(withCRC(1))}, withCRC(2)) == nil {
		t.Error("another version of the sector passes the check")
	}
}

func TestTableOfVersion1StaysValid(t *testing.T) {
	text := []byte(`{"version":1,"disks":{}}`)
	if _, err := decodeIndex(append(le.AppendUint32(nil, redoubt.Checksum(text)), text...)); err != nil {
		t.Error(err)
	}
	data := bytes.Repeat([]byte{7}, sector)
	if mismatches(redoubt.Extent{Len: sector}, []entry{2 + entry(redoubt.Checksum(data)%65533)}, data) != nil {
		t.Error("an intact sector counts as damaged")
	}
}
