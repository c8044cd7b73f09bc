package catalog

import (
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

func (cd *coder) span(v *time.Duration) { bounded(cd, v, uint64(timeline.MaxSpan), "length of time") }

func (cd *coder) policy(p *timeline.Policy) {
	cd.span(&p.Every)
	list(cd, &p.Tiers, timeline.MaxTiers, "number of tiers", func(t *timeline.Tier) {
		cd.span(&t.Step)
		cd.span(&t.For)
	})
	cd.span(&p.Bookmarks)
}

func (cd *coder) pin(p *timeline.Pin) {
	cd.str(&p.Name, maxName, "pin")
	enum(cd, &p.Kind)
	cd.pos(&p.Position)
	cd.i64(&p.Time)
	cd.i64(&p.Until)
	cd.str(&p.By, maxAddr, "name")
}

func (cd *coder) marks(ms *[]timeline.Mark) {
	list(cd, ms, MaxMarks, "number of bookmarks", func(m *timeline.Mark) {
		cd.pos(&m.Position)
		cd.i64(&m.Time)
		cd.str(&m.Name, maxAddr, "bookmark")
	})
}

// kept codes points as the differences of their LSNs and times: five or so
// bytes each.
func (cd *coder) kept(ks *[]timeline.Kept, limit int) {
	var last *timeline.Kept
	list(cd, ks, limit, "number of points", func(k *timeline.Kept) {
		var ordered bool
		if last == nil {
			cd.i64(&k.Time)
			cd.lsn(&k.LSN)
			ordered = k.LSN > 0
		} else {
			delta(cd, &k.Time, last.Time)
			delta(cd, &k.LSN, last.LSN)
			ordered = k.LSN > last.LSN && k.Time >= last.Time
		}
		if !ordered {
			cd.bad("the recovery points are out of order")
		}
		last = k
	})
}

// maxTracked is the largest number of points below the horizon of one epoch that
// a track holds: AdvancePlan gives open ones back beyond MaxKept.
const maxTracked = MaxKept + MaxBatch

func (cd *coder) tracks(ts *[]timeline.Track) {
	var last redoubt.Epoch
	list(cd, ts, maxLineage, "number of epochs with retained points", func(t *timeline.Track) {
		cd.epoch(&t.Epoch)
		cd.lsn(&t.Horizon)
		cd.kept(&t.Points, maxTracked)
		if n := len(t.Points); t.Epoch <= last || n > 0 && t.Points[n-1].LSN >= t.Horizon {
			cd.bad("an epoch's list of retained points is invalid")
		}
		last = t.Epoch
	})
}

func (cd *coder) work(ws *[]Work) {
	list(cd, ws, MaxWork, "number of ranges of stored writes to prune", cd.ordinals)
}

func (cd *coder) ordinals(w *Work) {
	cd.epoch(&w.Epoch)
	cd.uvar(&w.From)
	cd.uvar(&w.To)
}

func (cd *coder) retention(r *Retention) {
	cd.policy(&r.Policy)
	cd.bool(&r.Set)
	cd.uvar(&r.Gen)
	cd.i64(&r.Clock)
	list(cd, &r.Pins, MaxPins+reservedPins, "number of pins", cd.pin)
	cd.marks(&r.Marks)
	cd.tracks(&r.Tracks)
	cd.uvar(&r.Plans)
	cd.uvar(&r.DroppedSegments)
	cd.uvar(&r.FreedBytes)
	optional(cd, &r.Plan, cd.pruningPlan)
}

func (cd *coder) pruningPlan(p *Plan) {
	cd.uvar(&p.ID)
	cd.i64(&p.Now)
	enum(cd, &p.Phase)
	cd.tracks(&p.Before)
	cd.work(&p.Work)
	if p.Phase != PhaseAnnounced && (p.Phase != PhaseThinning || len(p.Work) == 0) {
		cd.bad("a pruning plan has an invalid phase")
	}
}
