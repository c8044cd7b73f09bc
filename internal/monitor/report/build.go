package report

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// Build returns the report of the week that contains the given time. For the zero time, it covers
// today and the six days before. It needs no quorum.
func (r *Reporter) Build(ctx context.Context, week time.Time) (*adminv1.GetReportResponse, error) {
	now := time.Now()
	from := now.UTC().Truncate(oneDay).Add(-6 * oneDay)
	if !week.IsZero() {
		from = WeekOf(week)
	}
	if from.After(now) {
		return nil, &redoubt.Error{Op: "write the report for the week of", Object: dateOf(from), Err: fmt.Errorf("the week has not begun: %w", redoubt.ErrInvalid), Hint: "choose a date that is not in the future"}
	}
	until := from.Add(oneWeek)
	if until.After(now) {
		until = now
	}
	total, intervals, err := r.total(from)
	if err != nil {
		return nil, err
	}
	out := &adminv1.GetReportResponse{Site: r.o.Site(), Node: string(r.o.Cluster.ID()), Generated: timestamppb.New(now), From: timestamppb.New(from), Until: timestamppb.New(until),
		MeasuredSeconds: min(total.Observed, uint32(until.Sub(from).Seconds()))}
	for _, v := range intervals {
		out.Intervals = append(out.Intervals, v.proto())
	}
	for name, t := range total.Groups {
		out.Groups = append(out.Groups, groupReport(name, t))
	}
	if err := addHistory(ctx, r.o.Cluster.Catalog(), out); err != nil {
		return nil, err
	}
	if out.Capacity, err = r.capacity(ctx); err != nil {
		return nil, err
	}
	if r.o.Addresses != nil {
		if out.Addresses, err = r.o.Addresses(); err != nil {
			return nil, err
		}
	}
	for _, g := range out.Groups {
		g.Problem = len(g.Lapses) > 0 || g.RpoMissedSeconds > 0 || g.Differed || g.ChecksFailed > 0
	}
	slices.SortFunc(out.Groups, func(a, b *adminv1.ReportGroup) int {
		return cmp.Or(one(b.Problem)-one(a.Problem), cmp.Compare(a.Name, b.Name))
	})
	out.Summary = summarise(out)
	return out, nil
}

// total adds up seven days, including the minutes that only this node has so far.
func (r *Reporter) total(from time.Time) (_ *summary, intervals []interval, _ error) {
	minutes := r.recorder.all() // first, because a minute is forgotten only once the catalog has it
	c := r.o.Cluster.Catalog()
	stored, total := storedDays(c.Documents(dayTable.Kind)), &summary{}
	for i := range 7 {
		date := dateOf(from.AddDate(0, 0, i))
		d, err := stored.read(date)
		if err != nil {
			return nil, nil, err
		}
		earlier, err := intervalTable.Value(c, date)
		if err != nil {
			return nil, nil, err
		}
		intervals = slices.Concat(intervals, earlier, d.include(date, minutes))
		total.add(&d.summary)
	}
	return total, merge(intervals), nil
}

func groupReport(name string, t *tally) *adminv1.ReportGroup {
	target, _ := admin.LagLimits(&adminv1.Group{RpoTargetSeconds: new(float64(t.Target))})
	g := &adminv1.ReportGroup{Name: name, Host: t.Host, ObservedSeconds: t.Observed, ProtectedSeconds: t.Observed, UnprotectedDisks: t.LeftOut,
		RpoTargetSeconds: target.Seconds(), RpoTargetIsDefault: t.Target == 0,
		RpoMeasuredSeconds: t.Measured, RpoMissedSeconds: t.Missed, WorstLagSeconds: float64(t.WorstLag),
		Verified: admin.FromNanos(t.Verified * int64(time.Second)), Differed: t.Differed}
	for why, seconds := range t.Lapses {
		g.Lapses = append(g.Lapses, &adminv1.ReportLapse{Reason: why, Seconds: seconds})
		g.ProtectedSeconds -= seconds
	}
	slices.SortFunc(g.Lapses, func(a, b *adminv1.ReportLapse) int {
		return cmp.Or(cmp.Compare(b.Seconds, a.Seconds), cmp.Compare(a.Reason, b.Reason))
	})
	return g
}

func (r *Reporter) capacity(ctx context.Context) (*adminv1.ReportCapacity, error) {
	f, err := r.o.Forecast(ctx)
	if err != nil {
		return nil, err
	}
	c := &adminv1.ReportCapacity{FreeBytes: f.Free, GrowthBytesPerDay: f.Rate, NeedsBytes: f.Needs, FullAt: admin.FromNanos(f.End), YoungGroups: uint32(f.Young)}
	groups := r.o.Groups()
	c.StoredBytes = storedBytes(groups)
	c.Forecast = forecastText(c, len(groups))
	return c, nil
}

func storedBytes(groups []*adminv1.Group) (sum uint64) {
	for _, g := range groups {
		sum += g.GetRedundancy().GetStoredBytes()
	}
	return sum
}
