package admin

import (
	"fmt"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/histogram"
)

// FromPosition returns p in the schema's form, nil for the zero position.
func FromPosition(p redoubt.Position) *adminv1.Position {
	if p.IsZero() {
		return nil
	}
	return &adminv1.Position{Epoch: uint64(p.Epoch), Lsn: uint64(p.LSN)}
}

// ToPosition returns p in the root package's form; nil gives the zero position.
func ToPosition(p *adminv1.Position) redoubt.Position {
	return redoubt.Position{Epoch: redoubt.Epoch(p.GetEpoch()), LSN: redoubt.LSN(p.GetLsn())}
}

// zeroTime is what UnixNano makes of the zero time; records of peers may have it.
var zeroTime = time.Time{}.UnixNano()

// FromNanos returns a Unix time in nanoseconds in the schema's form, nil for 0
// and for the zero time.
func FromNanos(ns int64) *timestamppb.Timestamp {
	if ns == 0 || ns == zeroTime {
		return nil
	}
	return timestamppb.New(time.Unix(0, ns))
}

// ToNanos returns ts as Unix time in nanoseconds, 0 for nil.
func ToNanos(ts *timestamppb.Timestamp) int64 {
	if ts == nil {
		return 0
	}
	return ts.AsTime().UnixNano()
}

// FromLineage returns l in the schema's form.
func FromLineage(l redoubt.Lineage) []*adminv1.Fork {
	out := make([]*adminv1.Fork, len(l))
	for i, f := range l {
		out[i] = &adminv1.Fork{Epoch: uint64(f.Epoch), Parent: uint64(f.Parent), At: uint64(f.At)}
	}
	return out
}

// FromExtents returns es in the schema's form.
func FromExtents(es []redoubt.Extent) []*adminv1.Extent {
	out := make([]*adminv1.Extent, len(es))
	for i, e := range es {
		out[i] = FromExtent(e)
	}
	return out
}

// FromExtent returns e in the schema's form.
func FromExtent(e redoubt.Extent) *adminv1.Extent { return &adminv1.Extent{Off: e.Off, Len: e.Len} }

// FormatSize writes a number of bytes for people: "0 B", "1.5 GiB".
func FormatSize(n uint64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	f, i := float64(n), 0
	for f >= 1023.95 && i < len(units)-1 {
		f, i = f/1024, i+1
	}
	if i == 0 {
		return strconv.FormatUint(n, 10) + " B"
	}
	return fmt.Sprintf("%.1f %s", f, units[i])
}

// FromHistogram returns s in the schema's form.
func FromHistogram(s histogram.Snapshot) *adminv1.Histogram {
	h := &adminv1.Histogram{Sum: s.Sum}
	for _, b := range s.Buckets {
		h.Buckets = append(h.Buckets, &adminv1.HistogramBucket{Upper: b.Upper, Count: b.Count})
	}
	return h
}

// ToHistogram is the opposite of FromHistogram; nil is empty.
func ToHistogram(h *adminv1.Histogram) histogram.Snapshot {
	s := histogram.Snapshot{Sum: h.GetSum()}
	for _, b := range h.GetBuckets() {
		s.Buckets = append(s.Buckets, histogram.Bucket{Upper: b.GetUpper(), Count: b.GetCount()})
	}
	return s
}
