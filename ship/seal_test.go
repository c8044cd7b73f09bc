package ship

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func warranted(t testing.TB) (*Warrant, *Sealer) {
	t.Helper()
	ca, dir := t.TempDir(), t.TempDir()
	succeeds(t, pki.InitCA(ca, "test", time.Hour))
	succeeds(t, pki.Issue(ca, dir, pki.Identity{Role: pki.RoleSource, Name: "web1"}, nil, time.Hour))
	cred, err := pki.Load(dir)
	succeeds(t, err)
	w, sealer, err := NewWarrant(cred, Hello{Group: "g1", Source: "web1", Epoch: 3}, 1, 1)
	succeeds(t, err)
	return w, sealer
}

func succeeds(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestASealCoversContentAndNotTheCodec(t *testing.T) {
	w, sealer := warranted(t)
	ws := randomWrites(seed(t), 1, 50, 64<<10)
	ws[0].Kind, ws[0].Disk, ws[0].Extent.Len, ws[0].Data = redoubt.KindWrite, 1, 512, bytes.Repeat([]byte{1}, 512)
	ws[0].CRC = redoubt.Checksum(ws[0].Data)
	seal, err := sealer.Seal(build(t, CodecS2, ws))
	succeeds(t, err)
	succeeds(t, w.CheckSeal(build(t, CodecZstd, ws), seal))
	for name, change := range map[string]func(*Delta){
		"group":    func(d *Delta) { d.Group = "g2" },
		"epoch":    func(d *Delta) { d.Epoch++ },
		"first":    func(d *Delta) { d.First++ },
		"last":     func(d *Delta) { d.Last++ },
		"end time": func(d *Delta) { d.LastTime++ },
		"baseline": func(d *Delta) { d.Baseline = 7 },
		"fewer":    func(d *Delta) { d.Entries = d.Entries[1:] },
		"LSN":      func(d *Delta) { d.Entries[0].LSN++ },
		"time":     func(d *Delta) { d.Entries[0].Time++ },
		"kind":     func(d *Delta) { d.Entries[0].Kind = redoubt.KindCopy },
		"disk":     func(d *Delta) { d.Entries[0].Disk++ },
		"offset":   func(d *Delta) { d.Entries[0].Extent.Off += 512 },
		"data": func(d *Delta) {
			block, _ := d.stored(0)
			block[0]++
			d.blocks[0].CRC = redoubt.Checksum(block)
		},
	} {
		d := build(t, CodecNone, ws)
		if change(d); !errors.Is(w.CheckSeal(d, seal), redoubt.ErrDenied) {
			t.Errorf("%s: the change passes", name)
		}
	}
	if other, _ := warranted(t); other.CheckSeal(build(t, CodecS2, ws), seal) == nil {
		t.Error("the seal passes under another warrant")
	}
}

func TestFromCutsOffAPrefix(t *testing.T) {
	b := NewBuilder("g1", 3, NewCompressor(CodecS2))
	for _, w := range randomWrites(seed(t), 1, 20, 8<<10) {
		if w.LSN == 10 {
			succeeds(t, b.Baseline(w.LSN, w.Time, 15))
		} else {
			succeeds(t, b.Add(&w))
		}
	}
	succeeds(t, b.Advance(21, 0))
	d, err := b.Finish()
	succeeds(t, err)
	all, err := d.Writes()
	succeeds(t, err)
	for first := d.First; first <= d.Last; first++ {
		rest, err := d.From(first)
		succeeds(t, err)
		rest, err = Parse(rest.Encoded())
		succeeds(t, err)
		got, err := rest.Writes()
		succeeds(t, err)
		if rest.First != first || rest.Last != 21 || (rest.Baseline == 15) != (first <= 10) || !reflect.DeepEqual(got, all[first-1:]) {
			t.Fatalf("from %d: %d-%d, baseline %d, %d entries", first, rest.First, rest.Last, rest.Baseline, len(got))
		}
	}
}

// Three days of deltas take little memory, and no write seems younger than it is, or much older.
func TestTheAgeOfDepositsIsRemembered(t *testing.T) {
	const seconds = 3 * 24 * 3600
	var all []shipped
	for i := range int64(seconds) {
		if len(all) >= maxInflight {
			all = thinOut(all)
		}
		all = append(all, shipped{redoubt.LSN(i), i, i})
	}
	for lsn := int64(0); lsn < seconds; lsn += 997 {
		i := slices.IndexFunc(all, func(d shipped) bool { return int64(d.last) >= lsn })
		if early := lsn - all[i].firstTime; early < 0 || early > seconds/500 || len(all) > maxInflight {
			t.Fatalf("LSN %d seems %d s older; %d are remembered", lsn, early, len(all))
		}
	}
}

func FuzzParseWarrant(f *testing.F) {
	w, _ := warranted(f)
	f.Add(w.Encoded())
	d := build(f, CodecS2, randomWrites(seed(f), 1, 1, 512))
	f.Fuzz(func(t *testing.T, b []byte) {
		if w, err := ParseWarrant(b); err == nil && w.CheckSeal(d, nil) == nil {
			t.Fatal("a delta passes without a seal")
		}
	})
}
