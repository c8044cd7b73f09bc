package metrics

import (
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// groupShelf has what the status says of a group.
func groupShelf() shelf[*adminv1.Group] {
	type group = *adminv1.Group
	s := shelf[group]{prefix: "redoubt_group_", labels: []string{"group", "role", "state"}}
	s.gauge("lag_seconds", "Replication lag: age of the oldest unreplicated write (RPO).",
		func(g group) (float64, bool) { return g.GetLagSeconds(), g.LagSeconds != nil })
	s.gauge("head_lsn", "Newest write known at the writer.", func(g group) (float64, bool) { return known(g.GetHead().GetLsn()) })
	s.gauge("committed_lsn", "Newest replicated write.", func(g group) (float64, bool) { return known(g.GetCommitted().GetLsn()) })
	s.gauge("epoch", "Number of the current writer.", func(g group) (float64, bool) { return known(g.GetEpoch()) })
	s.gauge("health", "0 if all is well, 1 for a warning, 2 if it is critical.", func(g group) (float64, bool) {
		return levels()[g.GetHealth().GetLevel()], g.Health != nil
	})
	s.gauge("read_only", "1 if the disks take no writes here.", func(g group) (float64, bool) { return truth(g.GetReadOnly()) })
	s.gauge("journal_used_bytes", "Journal in use.", func(g group) (float64, bool) { return float64(g.GetJournal().GetUsedBytes()), g.Journal != nil })
	s.gauge("journal_max_bytes", "Bound of the journal.", func(g group) (float64, bool) { return float64(g.GetJournal().GetMaxBytes()), g.Journal != nil })
	s.gauge("degraded_segments", "Segments that are not fully redundant.",
		func(g group) (float64, bool) {
			return float64(g.GetRedundancy().GetDegradedSegments()), g.Redundancy != nil
		})
	type retention = *adminv1.RetentionStatus
	kept := func(fn func(r retention) float64) func(g group) (float64, bool) {
		return func(g group) (float64, bool) {
			if g.Retention == nil {
				return 0, false
			}
			return fn(g.Retention), true
		}
	}
	s.gauge("retention_stopped", "1 if old points are not pruned although they should be.", kept(func(r retention) float64 {
		if r.Stopped != "" {
			return 1
		}
		return 0
	}))
	s.gauge("retention_segments_left", "Segments that the present round of pruning still has to examine.", kept(func(r retention) float64 { return float64(r.SegmentsLeft) }))
	s.gauge("retention_pins", "Points that pins and holds keep.", kept(func(r retention) float64 { return float64(r.Pins) }))
	s.gauge("retention_dropped_segments", "Segments that retention has deleted completely.", kept(func(r retention) float64 { return float64(r.DroppedSegments) }))
	s.gauge("retention_freed_bytes", "Bytes of shards that retention has freed, on all master targets.", kept(func(r retention) float64 { return float64(r.FreedBytes) }))
	s.gauge("bare_segments", "Segments without redundancy: the loss of another shard would lose them.",
		func(g group) (float64, bool) {
			return float64(g.GetRedundancy().GetBareSegments()), g.Redundancy != nil
		})
	s.gauge("journal_kept_bytes", "Journal kept for writes that the secondary does not store with full redundancy.",
		func(g group) (float64, bool) { return float64(g.GetJournal().GetKeptBytes()), g.Journal != nil })
	verified := func(fn func(v *adminv1.Verification) float64) func(g group) (float64, bool) {
		return func(g group) (float64, bool) {
			if g.GetVerify().GetLast() == nil {
				return 0, false
			}
			return fn(g.Verify.Last), true
		}
	}
	s.gauge("verify_running", "1 while source and secondary are compared.", func(g group) (float64, bool) { return truth(g.GetVerify().GetRunning()) })
	s.gauge("verify_finished_timestamp_seconds", "When source and secondary were compared last.", verified(func(v *adminv1.Verification) float64 { return float64(v.GetFinished().GetSeconds()) }))
	s.gauge("verify_full_timestamp_seconds", "When a verification last read all data.", func(g group) (float64, bool) {
		return float64(g.GetVerify().GetFullFinished().GetSeconds()), g.GetVerify().GetFullFinished() != nil
	})
	s.gauge("verify_overdue", "1 if no verification has read all data for two periods.", func(g group) (float64, bool) { return truth(g.GetVerify().GetOverdue()) })
	s.gauge("verify_suspected", "1 if the disks may have been changed behind the daemon's back and are not yet verified.", func(g group) (float64, bool) { return truth(g.GetVerify().GetSuspicion() != "") })
	s.gauge("verify_differing_blocks", "Blocks of 4 KiB that differed in the last comparison.", verified(func(v *adminv1.Verification) float64 { return float64(v.DifferingBlocks) }))
	s.gauge("verify_unsettled_blocks", "Blocks of 4 KiB that could not be compared, because clients kept writing to them.", verified(func(v *adminv1.Verification) float64 { return float64(v.UnsettledBlocks) }))
	s.gauge("overflow_bytes", "Bytes that the source's journal discarded and that are not yet announced to the secondary; absent without an overflow.",
		func(g group) (float64, bool) { return float64(g.GetOverflow().GetDirtyBytes()), g.Overflow != nil })
	s.gauge("in_gap", "1 while the newest writes have no recovery point: the journal overflowed, and the secondary is catching up.",
		func(g group) (float64, bool) { return truth(g.Gap != nil || g.Overflow != nil) })
	s.gauge("segments", "Segments stored.", func(g group) (float64, bool) { return float64(g.GetRedundancy().GetSegments()), g.Redundancy != nil })
	return s
}

// reason is why a group, or the whole node if it has no name, is not well.
type reason struct{ level string }

// reasonShelf has what redoubt_group_health sums up.
func reasonShelf() shelf[reason] {
	s := shelf[reason]{prefix: "redoubt_health_", labels: []string{"group", "role", "code"}}
	s.gauge("reason", "1 for a warning, 2 if it is critical; absent while the reason does not exist. Without a group: of the whole node.",
		func(r reason) (float64, bool) { return levels()[r.level], true })
	return s
}

func levels() map[string]float64 {
	return map[string]float64{admin.HealthWarning: 1, admin.HealthCritical: 2}
}

// bookmarkShelf has what a source's bookmarks and their freeze hooks did.
func bookmarkShelf() shelf[*adminv1.BookmarkFigures] {
	type figures = *adminv1.BookmarkFigures
	s := shelf[figures]{prefix: "redoubt_bookmark_", labels: []string{"group"}}
	s.counter("app_total", "Application-consistent bookmarks placed.", func(b figures) uint64 { return b.AppConsistent })
	s.counter("crash_total", "Crash-consistent bookmarks placed.", func(b figures) uint64 { return b.CrashConsistent })
	s.counter("failed_total", "Bookmarks that failed.", func(b figures) uint64 { return b.Failed })
	s.seconds("frozen_seconds_total", "Time for which applications were frozen, all bookmarks together.", func(b figures) float64 { return b.Frozen.AsDuration().Seconds() })
	s.gauge("last_frozen_seconds", "Time for which the last bookmark with hooks froze applications.", func(b figures) (float64, bool) {
		return b.LastFrozen.AsDuration().Seconds(), b.LastFrozen.AsDuration() > 0
	})
	s.gauge("last_app_timestamp_seconds", "Unix time of the last application-consistent bookmark.", func(b figures) (float64, bool) {
		return float64(b.LastApp.AsTime().UnixNano()) / 1e9, b.LastApp != nil
	})
	s.gauge("frozen", "1 while applications are frozen.", func(b figures) (float64, bool) { return truth(b.FrozenSince != nil) })
	return s
}

// checkShelf has how the last recovery check of a group went.
func checkShelf() shelf[*adminv1.Check] {
	type last = *adminv1.Check
	s := shelf[last]{prefix: "redoubt_check_", labels: []string{"group", "script", "node"}}
	s.gauge("passed", "1 if the group's last recovery check passed.", func(c last) (float64, bool) { return truth(c.Passed) })
	s.gauge("ran", "0 if the script of the group's last recovery check could not examine the disks.", func(c last) (float64, bool) { return truth(!c.NotRun) })
	s.gauge("timestamp_seconds", "Unix time of the end of the group's last recovery check.", func(c last) (float64, bool) {
		return float64(c.Time.AsTime().UnixNano()) / 1e9, c.Time != nil
	})
	s.gauge("rto_seconds", "From the request to the first byte of every disk, in the group's last recovery check.", func(c last) (float64, bool) {
		return c.Rto.AsDuration().Seconds(), c.Rto != nil
	})
	return s
}

func known[N uint32 | uint64 | float64](v N) (float64, bool) { return float64(v), true }

func truth(b bool) (float64, bool) {
	if b {
		return 1, true
	}
	return 0, true
}
