package simulator

import (
	"maps"
	"slices"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// model is what clients have written and read.
//
// It cannot be an oracle.Model, which has one content for each position and a fixed set of disks.
// Here disks come and go, and after a restore from a backup one position names several contents.
// So the model keeps a history for each stretch of time in which one host wrote in one epoch, and
// a recovery point is right if any history had its content at its position.
type model struct {
	siteRestored    bool // all nodes were restored from backups
	catalogRestored bool // but only their catalogs

	failovers []uint64 // the epochs that began with one

	lastStamp stamp
	histories []*history
	cuts      *cutLog              // nil unless the source captures by snapshots
	seen      []content            // all that production has ever held, or may have
	bookmarks map[string][]content // of all bookmarks with a name

	newestMarks map[string]bookmark // by name, if it is in use for the second time

	// doubt is the stamp of the last mishap that changed an image behind Redoubt's back. Until the
	// copies are compared it cannot know of that, so a mix-up of older writes is not its fault.
	doubt stamp
	// unproven is set while the old primary may differ from production without a proof showing it.
	unproven bool
	// needsProof is set if the VM's disks were changed in a way that only the next failback's proof finds.
	needsProof bool
	// silent is set once content was changed without a signal, which only a scheduled pass finds.
	silent bool
	// imageDetached is set while the source's daemon may be writing to an image that was deleted.
	imageDetached bool
	// corruptProduction is set once the files of production at the secondary were changed.
	corruptProduction bool
	// rolledBack names the hosts that were restored and have not served the disks since.
	rolledBack map[string]bool
	// secondaryRestored allows two writers, if both sites say so.
	secondaryRestored bool

	owed     map[stamp]write    // acknowledged and not given up, until their first sector is overwritten
	promises map[string]promise // by locked point

	// excuses counts the mishaps and orders that may have destroyed writes.
	excuses int
	// displaced is set once a careless command may have left writes only in a point or a released image.
	displaced bool

	replicaChanged bool // another program wrote to the VM's disks while production was elsewhere
}

// rollbackHost is the host of the histories that stand for rollbacks.
const rollbackHost = "a rollback"

// history is what one host served in one epoch.
type history struct {
	host  string
	epoch uint64
	notes []note    // by rising LSN
	now   []content // several after a write that got no answer
	// forgotten: the secondary was restored to before it, and may give its epoch to another history.
	forgotten bool
	recent    []content // all that the disks have held since the last note

	sinceFlush []content // all that they have held since the last acknowledged write, which was flushed
	continues  *history  // of the node that served the disks before a move or a takeover
}

// note says what the disks held when the head was at lsn, and since the note before.
type note struct {
	lsn     uint64
	content content
	before  []content
}

// bookmark is the last bookmark of a name that a host has confirmed.
type bookmark struct {
	history  *history
	contents []content // including those of later attempts that got no answer
	excuses  int       // model.excuses at that time
}

func newModel() model {
	return model{bookmarks: map[string][]content{}, newestMarks: map[string]bookmark{},
		rolledBack: map[string]bool{}, owed: map[stamp]write{}, promises: map[string]promise{}}
}

func (m *model) newStamp() stamp {
	m.lastStamp++
	return m.lastStamp
}

// current returns the newest history of a host, or nil.
func (m *model) current(host string) *history {
	return m.newest(func(h *history) bool { return h.host == host })
}

func (m *model) newest(wanted func(*history) bool) *history {
	for _, h := range slices.Backward(m.histories) {
		if wanted(h) {
			return h
		}
	}
	return nil
}

// wrote records a write. One that failed may have happened all the same.
func (m *model) wrote(h *history, w write, acknowledged bool) {
	var next []content
	for _, c := range h.now {
		for off := w.off; off < w.off+w.size(); off += sectorSize {
			if old := c[w.disk][off]; m.owed[old].off == off {
				delete(m.owed, old)
			}
		}
		next = append(next, c.with(w.disk, w.off, w.size(), w.stamp))
	}
	m.seen = append(m.seen, next...)
	h.recent = append(h.recent, next...)
	if !acknowledged {
		h.now, h.sinceFlush = append(h.now, next...), append(h.sinceFlush, next...)
		return
	}
	m.checkAcknowledged(h)
	h.sinceFlush = slices.Clone(next)
	if h.now = next; w.stamp != zeros {
		m.owed[w.stamp] = w
	}
}

// flushed records that a flush has stored those of the writes that h still has.
func (m *model) flushed(h *history, writes []write) {
	for _, w := range writes {
		if h.last().content[w.disk][w.off] == w.stamp {
			m.owed[w.stamp] = w
		}
	}
}

// served records that a host has served c with its head at the position head.
func (m *model) served(host string, head *adminv1.Position, c content) {
	h := m.current(host)
	if h == nil || m.rolledBack[host] || h.epoch != head.GetEpoch() || head.GetLsn() < h.last().lsn {
		h = &history{host: host, epoch: head.GetEpoch(), sinceFlush: []content{c}}
		m.histories = append(m.histories, h)
	}
	delete(m.rolledBack, host)
	m.needsProof = m.needsProof && host != sourceName
	h.notes = append(h.notes, note{lsn: head.GetLsn(), content: c, before: h.recent})
	h.now, h.recent = []content{c}, []content{c}
	m.seen = append(m.seen, c)
}

func (h *history) last() note { return h.notes[len(h.notes)-1] }

// at returns the contents that a point at p may have.
func (m *model) at(p *adminv1.Position) (possible []content) {
	for _, h := range m.histories {
		if h.epoch != p.GetEpoch() || m.cuts != nil && h.host == sourceName {
			continue
		}
		i := slices.IndexFunc(h.notes, func(n note) bool { return n.lsn >= p.GetLsn() })
		switch {
		case i < 0:
			possible = append(possible, h.recent...)
		case h.notes[i].lsn == p.GetLsn():
			possible = append(possible, h.notes[i].content)
		case i > 0:
			possible = append(append(possible, h.notes[i].before...), h.notes[i].content)
		case h.continues != nil: // a standby first replays the last writes of the lost node
			possible = append(append(possible, h.notes[0].content), m.replayed(h.continues, p.GetLsn())...)
		default: // nobody wrote between the start of the epoch and the first note
			possible = append(append(possible, h.notes[0].content), m.carriedOver(h, p.GetLsn())...)
		}
	}
	var cuts []content
	if m.cuts != nil {
		var captured bool
		if cuts, captured = m.cuts.at(p); captured && !m.secondaryRestored {
			return cuts
		}
	}
	if len(possible) == 0 { // the epoch was over before a client saw it
		possible = m.seen
	}
	return append(cuts, possible...)
}

// replayed returns what the replay of old's writes may have produced at lsn. It leaves out the records
// that change no disk, so a write can get a lower LSN than it had, but never a higher one.
func (m *model) replayed(old *history, lsn uint64) []content {
	possible := m.at(&adminv1.Position{Epoch: old.epoch, Lsn: lsn})
	for _, n := range old.notes {
		if n.lsn > lsn {
			possible = append(append(possible, n.before...), n.content)
		}
	}
	return append(possible, old.recent...)
}

// carriedOver returns what h's host held at lsn in its earlier epochs. After a cancelled failover,
// its unreplicated writes become the first ones of the new epoch.
func (m *model) carriedOver(h *history, lsn uint64) (possible []content) {
	for _, old := range m.histories {
		if old.host == h.host && old.epoch < h.epoch && old.notes[0].lsn <= lsn && lsn <= old.last().lsn {
			possible = append(possible, m.at(&adminv1.Position{Epoch: old.epoch, Lsn: lsn})...)
		}
	}
	return possible
}

// tampered records that an image of the source no longer holds what Redoubt wrote to it.
func (m *model) tampered() {
	m.doubt, m.unproven = m.newStamp(), true
	m.forgive()
}

// sourceStarts records that the writes to a deleted image have gone with the last daemon.
func (m *model) sourceStarts() {
	if m.imageDetached {
		m.imageDetached, m.doubt = false, m.newStamp()
		maps.DeleteFunc(m.owed, func(_ stamp, w write) bool { return !w.outside && (w.host == nil || w.host.role != pki.RoleTarget) })
	}
}

// restored records that hosts have files of an earlier time.
func (m *model) restored(hosts []*host) {
	for _, h := range hosts {
		m.rolledBack[h.name] = true
		m.secondaryRestored = m.secondaryRestored || h.role == pki.RoleTarget
	}
	m.forgive()
}

// forgetSince records that the secondary knows only the first n histories.
func (m *model) forgetSince(n int) {
	for _, h := range m.histories[n:] {
		h.forgotten = true
	}
}

// bookmarked records that one of the writers has made a bookmark, or may have if that is not confirmed.
func (m *model) bookmarked(name string, writers []*host, confirmed bool) {
	reused := m.bookmarks[name] != nil
	for _, w := range writers {
		h := m.current(w.name)
		if h == nil {
			continue
		}
		m.bookmarks[name] = append(m.bookmarks[name], h.now...)
		mark := m.newestMarks[name]
		if confirmed && len(writers) == 1 {
			mark = bookmark{history: h, excuses: m.excuses}
		}
		if mark.contents = append(mark.contents, h.now...); reused {
			m.newestMarks[name] = mark
		}
	}
}

// forgive records that a mishap or an operator's order may have destroyed the writes so far.
func (m *model) forgive() {
	clear(m.owed)
	m.excuses++
}
