package report

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// intervalTable holds the data of the charts, by date. It is not part of dayTable, because older
// nodes rewrite those documents.
var intervalTable = document.Versioned[[]interval]("report-intervals")

// An interval has the highest values that were sampled in some time.
type interval struct {
	Start   int64   `json:"start"` // Unix seconds
	Seconds int64   `json:"seconds"`
	Group   string  `json:"group,omitempty"` // that had the worst lag; empty if no lag was known
	Lag     float32 `json:"lag,omitempty"`
	Stored  uint64  `json:"stored,omitempty"`
}

func (v *interval) add(other interval) {
	if other.Group != "" && (v.Group == "" || other.Lag > v.Lag) {
		v.Group, v.Lag = other.Group, other.Lag
	}
	v.Stored = max(v.Stored, other.Stored)
}

func (v *interval) proto() *adminv1.ReportInterval {
	return &adminv1.ReportInterval{Start: timestamppb.New(time.Unix(v.Start, 0)), Seconds: uint32(v.Seconds),
		WorstLagGroup: v.Group, WorstLagSeconds: float64(v.Lag), StoredBytes: v.Stored}
}

// merge sorts intervals and gives them one length: a minute if they span less than an hour, ten
// minutes if less than ten hours, and otherwise an hour.
func merge(list []interval) (merged []interval) {
	slices.SortStableFunc(list, func(a, b interval) int { return cmp.Compare(a.Start, b.Start) })
	length := int64(60)
	for _, v := range list {
		switch span := v.Start - list[0].Start; {
		case span >= 10*3600:
			length = 3600
		case span >= 3600:
			length = max(length, 600)
		}
		length = max(length, v.Seconds)
	}
	for _, v := range list {
		if start := v.Start - v.Start%length; len(merged) == 0 || merged[len(merged)-1].Start != start {
			merged = append(merged, interval{Start: start, Seconds: length})
		}
		merged[len(merged)-1].add(v)
	}
	return merged
}
