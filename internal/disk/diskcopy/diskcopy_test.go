package diskcopy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
)

const (
	sector = redoubt.SectorSize
	mib    = 1 << 20
)

// content is the bytes of each disk. A sector of zeros is a hole.
type content map[redoubt.DiskID][]byte

func (c content) ReadCurrent(d redoubt.DiskID, p []byte, off uint64) error {
	copy(p, c[d][off:])
	return nil
}

func (c content) NextData(d redoubt.DiskID, from uint64) (e redoubt.Extent, ok bool) {
	var zeros [sector]byte
	for off := from; off < uint64(len(c[d])); off += sector {
		if !bytes.Equal(c[d][off:off+sector], zeros[:]) {
			if !ok {
				e.Off, ok = off, true
			}
			e.Len += sector
		} else if ok {
			break
		}
	}
	return e, ok
}

// model is two sites and the journal between them. Clients write, the sender ships and faults
// happen whenever the engine calls it.
type model struct {
	t           *testing.T
	rng         *rand.Rand
	disks       []redoubt.Disk
	here, there content
	limit       uint64

	journal        []redoubt.Write // LSN i is at i-1
	undo           [][]byte        // what each record has overwritten
	durable, acked redoubt.LSN
	saved          Progress

	busy           bool // clients write
	faults         int  // one in so many appends and syncs fails; 0: none
	appends, syncs int
	sent           uint64
}

var errFault = errors.New("injected fault")

func newModel(t *testing.T, sizes ...uint64) *model {
	m := &model{t: t, rng: seeded.Rand(t), here: content{}, there: content{}, limit: mib}
	for i, size := range sizes {
		d := redoubt.Disk{ID: redoubt.DiskID(2*i + 1), Name: "d", Size: size}
		m.disks, m.here[d.ID], m.there[d.ID] = append(m.disks, d), make([]byte, size), make([]byte, size)
	}
	return m
}

// randomWrite returns data or zeros for a range of up to most sectors.
func (m *model) randomWrite(most uint64) redoubt.Write {
	d := m.disks[m.rng.IntN(len(m.disks))]
	e := redoubt.Extent{Off: m.rng.Uint64N(d.Size/sector) * sector, Len: (1 + m.rng.Uint64N(most)) * sector}.Intersect(redoubt.Extent{Len: d.Size})
	return redoubt.Write{Kind: redoubt.KindWrite, Disk: d.ID, Extent: e, Data: bytes.Repeat([]byte{byte(m.rng.IntN(5))}, int(e.Len))}
}

// scatter changes the sites outside of the stream.
func (m *model) scatter(n int, most uint64, sites ...content) {
	for range n {
		w := m.randomWrite(most)
		for _, c := range sites {
			copy(c[w.Disk][w.Extent.Off:], w.Data)
		}
	}
}

func (m *model) head() redoubt.LSN { return redoubt.LSN(len(m.journal)) }

func (m *model) record(w *redoubt.Write) {
	var old []byte
	if w.Kind == redoubt.KindWrite {
		old = slices.Clone(m.here[w.Disk][w.Extent.Off:w.Extent.End()])
		copy(m.here[w.Disk][w.Extent.Off:], w.Data)
	}
	w.LSN = m.head() + 1
	m.journal, m.undo = append(m.journal, *w), append(m.undo, old)
}

// event lets a client write, and may fail.
func (m *model) event() error {
	if m.busy {
		w := m.randomWrite(20)
		m.record(&w)
	}
	if m.faults > 0 && m.rng.IntN(m.faults) == 0 {
		return errFault
	}
	return nil
}

// ship does what the sender does with the next n records.
func (m *model) ship(n int) {
	for ; n > 0 && m.acked < m.head(); n-- {
		w := m.journal[m.acked]
		if m.acked++; w.Kind == redoubt.KindCopy {
			w.Data, m.durable = m.here[w.Disk][w.Extent.Off:w.Extent.End()], m.head()
		}
		if m.durable = max(m.durable, m.acked); w.Disk != 0 {
			copy(m.there[w.Disk][w.Extent.Off:], w.Data)
		}
	}
}

// powerCut undoes the records that are not durable.
func (m *model) powerCut() {
	for i := m.head(); i > m.durable; i-- {
		if w := m.journal[i-1]; w.Kind == redoubt.KindWrite {
			copy(m.here[w.Disk][w.Extent.Off:], m.undo[i-1])
		}
	}
	m.journal, m.undo = m.journal[:m.durable], m.undo[:m.durable]
}

func (m *model) queue() *Queue {
	start := m.head()
	return NewQueue(Options{
		Append: func(ws []redoubt.Write) error {
			if err := m.event(); err != nil {
				return err
			}
			m.appends++
			for i := range ws {
				if e := ws[i].Extent; e.Off%RecordSize+e.Len > RecordSize {
					m.t.Fatalf("a record copies %s", e)
				}
				m.record(&ws[i])
			}
			ahead := uint64(0)
			for _, w := range m.journal[max(start, m.acked):] {
				if w.Kind == redoubt.KindCopy {
					ahead += w.Extent.Len
				}
			}
			if ahead > m.limit+RecordSize {
				m.t.Fatalf("%d bytes are ahead, and the limit is %d", ahead, m.limit)
			}
			return nil
		},
		Acked:    func() redoubt.LSN { return m.acked },
		Limit:    func() uint64 { return m.limit },
		AwaitAck: func(context.Context) { m.ship(1 + m.rng.IntN(8)) },
		OnSend:   func(bytes uint64) { m.sent += bytes },
		OnProgress: func(p Progress, _ bool) error { // any progress must be safe to resume from
			m.saved = p
			return nil
		},
	}, m.saved)
}

// image is the other site as it was when it was opened.
type image struct {
	content
	disks []redoubt.Disk
}

func (i image) Position() redoubt.Position { return redoubt.Position{} }
func (i image) Disks() []redoubt.Disk      { return i.disks }
func (i image) Close() error               { return nil }

func (i image) Read(_ context.Context, d redoubt.DiskID, p []byte, off uint64) error {
	return i.ReadCurrent(d, p, off)
}

func (i image) NextData(d redoubt.DiskID, from uint64) (redoubt.Extent, bool, error) {
	e, ok := i.content.NextData(d, from)
	return e, ok, nil
}

func (m *model) OpenImage(context.Context, pki.Identity, compare.Ask) (compare.Image, error) {
	frozen := content{}
	for d, b := range m.there {
		frozen[d] = slices.Clone(b)
	}
	return image{frozen, m.disks}, nil
}

func (m *model) Note(context.Context, pki.Identity, redoubt.GroupID, compare.Record) error {
	return nil
}

// copyDiffering sometimes continues with the same queue after an error.
func (m *model) copyDiffering(q *Queue) error {
	ctx := m.t.Context()
	for { // the rate makes windows of 2 MiB
		differ := &compare.Differ{Client: compare.NewDirectClient(ctx, m, pki.Identity{}), Group: "g", Disks: m.here, Rate: 2 * mib}
		if err := q.CopyDiffering(ctx, m.disks, differ, m.sync); err == nil || m.rng.IntN(2) == 0 {
			return err
		}
	}
}

func (m *model) sync() error {
	m.syncs++
	err := m.event()
	if err == nil {
		m.durable = m.head()
	}
	return err
}

// run copies until the end, with a power cut after each error, and then compares the sites.
func (m *model) run(send func(*Queue) error) {
	m.t.Helper()
	for q := m.queue(); ; q = m.queue() {
		err := send(q)
		if err == nil {
			err = q.Drain(m.t.Context())
		}
		if m.powerCut(); err == nil {
			break
		} else if !errors.Is(err, errFault) {
			m.t.Fatal(err)
		}
	}
	m.ship(len(m.journal))
	for _, d := range m.disks {
		if !bytes.Equal(m.here[d.ID], m.there[d.ID]) {
			m.t.Fatalf("disk %d differs", d.ID)
		}
		if m.saved.Passed(d) != d.Size {
			m.t.Fatalf("the progress ends at %+v", m.saved)
		}
	}
}

func (m *model) copyData(q *Queue) error { return q.CopyData(m.t.Context(), m.disks, m.here.NextData) }

func TestSitesBecomeEqualDespiteWritesAndFaults(t *testing.T) {
	for _, kind := range []string{"data", "with holes", "differing"} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(t, ScanStep+3*mib+sector, 3*sector, 2*mib)
				m.busy, m.faults = true, 6
				m.scatter(60, 600, m.here)
				switch kind {
				case "data":
					m.run(m.copyData)
				case "with holes":
					m.scatter(60, 600, m.there)
					m.run(func(q *Queue) error { return q.CopyData(t.Context(), m.disks, NoHoles) })
				default:
					m.scatter(60, 600, m.there)
					m.scatter(60, 600, m.here, m.there)
					m.run(m.copyDiffering)
				}
			})
		})
	}
}

// A write that is not durable makes a block equal, and a power cut then undoes it.
func TestEqualRangesAreDurable(t *testing.T) {
	m := newModel(t, mib)
	m.there[1][0] = 1
	m.record(&redoubt.Write{Kind: redoubt.KindWrite, Disk: 1, Extent: redoubt.Extent{Len: 1}, Data: []byte{1}})
	m.run(m.copyDiffering)
}

func TestHolesAreSkipped(t *testing.T) {
	m := newModel(t, 2*ScanStep)
	m.here[1][5*mib], m.here[1][2*ScanStep-1] = 1, 1
	if m.run(m.copyData); m.sent != 2*BlockSize || m.saved.Copied != m.sent {
		t.Errorf("sent %d bytes, progress %+v", m.sent, m.saved)
	}
}

func TestScatteredDifferencesAreSentInBatches(t *testing.T) {
	m := newModel(t, 2*mib)
	for off := 0; off < 2*mib; off += 2 * BlockSize {
		m.here[1][off] = 1
	}
	if m.run(m.copyDiffering); m.sent != mib || m.appends != 4 || m.syncs != 1 {
		t.Errorf("sent %d bytes with %d appends and %d syncs", m.sent, m.appends, m.syncs)
	}
}

// The state is that of version 0.3.0, which could stop within a block.
func TestStoredProgressResumes(t *testing.T) {
	m := newModel(t, mib, mib)
	if err := json.Unmarshal([]byte(`{"done":false,"disk":3,"next":4608,"copied":7,"total":9}`), &m.saved); err != nil {
		t.Fatal(err)
	}
	m.here[1][0], m.there[1][0], m.here[3][0], m.there[3][0], m.here[3][4608] = 1, 1, 1, 1, 1
	if m.run(m.copyData); m.saved.Copied != 7+BlockSize {
		t.Errorf("progress %+v", m.saved)
	}
}

func TestProgressIsSavedEvery64MiB(t *testing.T) {
	var head, acked redoubt.LSN
	var saved []uint64
	q := NewQueue(Options{
		Append: func(ws []redoubt.Write) error {
			for i := range ws {
				head++
				ws[i].LSN = head
			}
			return nil
		},
		Acked: func() redoubt.LSN { return acked }, AwaitAck: func(context.Context) { acked++ }, Limit: func() uint64 { return mib },
		OnProgress: func(p Progress, save bool) error {
			if save {
				saved = append(saved, p.Next)
			}
			return nil
		},
	}, Progress{})
	err := q.CopyData(t.Context(), []redoubt.Disk{{ID: 1, Size: 150 * mib}}, NoHoles)
	if err != nil || !slices.Equal(saved, []uint64{64 * mib, 128 * mib}) {
		t.Errorf("saved at %v: %v", saved, err)
	}
}

func TestChangesAheadOfTheScanAreNotPending(t *testing.T) {
	w := Work{Disk: redoubt.Disk{ID: 1, Size: mib}, Next: RecordSize + sector}
	w.Changed(redoubt.Extent{Off: sector, Len: mib})
	if got, want := w.Runs(9), []redoubt.Extent{{Len: RecordSize}, {Off: RecordSize, Len: BlockSize}}; !slices.Equal(got, want) {
		t.Errorf("pending: %v, want %v", got, want)
	}
}
