package metrics

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// groupShelf has what the status says of a group.
func groupShelf() shelf[*adminv1.Group] {
	type group = *adminv1.Group
	s := shelf[group]{prefix: "redoubt_group_", labels: []string{"group", "role", "state"}}
	s.gauge("lag_seconds", "Replication lag: age of the oldest unreplicated write, or with snapshot capture of the newest replicated snapshot (RPO).",
		func(g group) (float64, bool) { return g.GetLagSeconds(), g.LagSeconds != nil })
	s.gauge("rpo_target_seconds", "RPO target: the replication lag that a site policy allows; absent if no policy sets one.",
		func(g group) (float64, bool) { return g.GetRpoTargetSeconds(), g.RpoTargetSeconds != nil })
	s.gauge("capture_interval_seconds", "Time between two snapshots of the VM; absent with continuous capture.",
		func(g group) (float64, bool) {
			return g.Capture.GetIntervalSeconds(), g.Capture.GetIntervalSeconds() > 0
		})
	s.gauge("capture_pending_bytes", "With snapshot capture: data that the host has yet to read or compare before the next recovery point; 0 on nodes.",
		func(g group) (float64, bool) {
			return float64(g.Capture.GetUnreadBytes() + g.Capture.GetUncomparedBytes()), g.Capture != nil
		})
	s.gauge("head_lsn", "Sequence number (LSN) of the newest known write.", func(g group) (float64, bool) { return known(g.GetHead().GetLsn()) })
	s.gauge("committed_lsn", "Sequence number (LSN) of the newest replicated write.", func(g group) (float64, bool) { return known(g.GetCommitted().GetLsn()) })
	s.gauge("epoch", "Current epoch; each failover or failback starts a new one.", func(g group) (float64, bool) { return known(g.GetEpoch()) })
	s.gauge("health", "Health of the group: 0 normal, 1 warning, 2 critical.", func(g group) (float64, bool) {
		return levels()[g.GetHealth().GetLevel()], g.Health != nil
	})
	s.gauge("read_only", "1 if the group's disks are read-only on this host or node.", func(g group) (float64, bool) { return truth(g.GetReadOnly()) })
	s.gauge("journal_used_bytes", "Journal space in use.", func(g group) (float64, bool) { return float64(g.GetJournal().GetUsedBytes()), g.Journal != nil })
	s.gauge("journal_max_bytes", "Size limit of the journal.", func(g group) (float64, bool) { return float64(g.GetJournal().GetMaxBytes()), g.Journal != nil })
	s.gauge("degraded_segments", "Stored segments that are not fully redundant.",
		func(g group) (float64, bool) { return float64(g.Redundancy.GetDegradedSegments()), g.Redundancy != nil })
	s.gauge("retention_stopped", "1 if pruning of old recovery points has stopped; reported by the node that receives the group's writes.", func(g group) (float64, bool) {
		stopped, _ := truth(g.Retention.GetStopped() != "")
		return stopped, g.Retention != nil
	})
	s.gauge("retention_segments_left", "Segments that the current pruning pass has yet to examine.", func(g group) (float64, bool) { return float64(g.Retention.GetSegmentsLeft()), g.Retention != nil })
	s.gauge("compaction_backlog_seconds", "How long the oldest history has waited for compaction.",
		func(g group) (float64, bool) {
			return g.Retention.GetCompactionBacklog().AsDuration().Seconds(), g.Retention != nil
		})
	s.gauge("retention_pins", "Recovery points exempt from pruning because a user placed a pin or a hold on them.", func(g group) (float64, bool) { return float64(g.Retention.GetPins()), g.Retention != nil })
	s.gauge("retention_dropped_segments", "Segments and packs that pruning and compaction have deleted.", func(g group) (float64, bool) { return float64(g.Retention.GetDroppedSegments()), g.Retention != nil })
	s.gauge("retention_freed_bytes", "Space that pruning has freed on all nodes.", func(g group) (float64, bool) { return float64(g.Retention.GetFreedBytes()), g.Retention != nil })
	s.gauge("bare_segments", "Stored segments that become unreadable if one more shard is lost.",
		func(g group) (float64, bool) { return float64(g.Redundancy.GetBareSegments()), g.Redundancy != nil })
	s.gauge("journal_kept_bytes", "Journal space kept for writes that are replicated but not yet fully redundant.",
		func(g group) (float64, bool) { return float64(g.GetJournal().GetKeptBytes()), g.Journal != nil })
	s.gauge("verify_running", "1 while a verification is comparing the two sites.", func(g group) (float64, bool) { return truth(g.GetVerify().GetRunning()) })
	s.gauge("verify_finished_timestamp_seconds", "Unix time of the last verification.", func(g group) (float64, bool) { return unixTime(g.Verify.GetLast().GetFinished()) })
	s.gauge("verify_full_timestamp_seconds", "Unix time of the last verification that read all data.", func(g group) (float64, bool) { return unixTime(g.GetVerify().GetFullFinished()) })
	s.gauge("verify_overdue", "1 if no full verification finished within twice the interval set by verify.every.", func(g group) (float64, bool) { return truth(g.GetVerify().GetOverdue()) })
	s.gauge("verify_suspected", "1 if another program may have changed an image since it was verified.", func(g group) (float64, bool) { return truth(g.GetVerify().GetSuspicion() != "") })
	s.gauge("verify_differing_blocks", "4 KiB blocks that differed in the last verification.", func(g group) (float64, bool) { return inLastVerification(g, g.Verify.GetLast().GetDifferingBlocks()) })
	s.gauge("verify_unsettled_blocks", "4 KiB blocks that the last verification skipped because they kept changing.", func(g group) (float64, bool) { return inLastVerification(g, g.Verify.GetLast().GetUnsettledBlocks()) })
	s.gauge("archive_current_timestamp_seconds", "Unix time at which the archive last had the point that the group's schedule selects.",
		func(g group) (float64, bool) { return unixTime(g.GetArchive().GetCurrent()) })
	s.gauge("archive_locked_until_timestamp_seconds", "Unix time at which the lock of the newest archived point ends.",
		func(g group) (float64, bool) { return unixTime(g.GetArchive().GetNewest().GetLockedUntil()) })
	s.gauge("archive_verified_timestamp_seconds", "Unix time at which a share of the archived data was last read back.",
		func(g group) (float64, bool) { return unixTime(g.GetArchive().GetVerified()) })
	s.gauge("archive_failures", "Uploads to the archive that have failed in a row.", func(g group) (float64, bool) { return float64(g.GetArchive().GetFailures()), g.Archive != nil })
	s.gauge("overflow_bytes", "Changed data that the host has yet to send after its journal overflowed.",
		func(g group) (float64, bool) { return float64(g.GetOverflow().GetDirtyBytes()), g.Overflow != nil })
	s.gauge("in_gap", "1 while the newest writes have no recovery point, usually after a journal overflow.",
		func(g group) (float64, bool) { return truth(g.Gap != nil || g.Overflow != nil) })
	s.gauge("segments", "Segments stored at the secondary site.", func(g group) (float64, bool) { return float64(g.GetRedundancy().GetSegments()), g.Redundancy != nil })
	return s
}

// reason is why a group, or the whole node if it has no name, is not well.
type reason struct{ level string }

// reasonShelf has what redoubt_group_health sums up.
func reasonShelf() shelf[reason] {
	s := shelf[reason]{prefix: "redoubt_health_", labels: []string{"group", "role", "code"}}
	s.gauge("reason", "Severity of a health problem: 1 warning, 2 critical. The group label is empty for daemon-wide problems.",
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
	s.counter("app_total", "Application-consistent bookmarks created.", func(b figures) uint64 { return b.AppConsistent })
	s.counter("crash_total", "Crash-consistent bookmarks created.", func(b figures) uint64 { return b.CrashConsistent })
	s.counter("failed_total", "Failed attempts to create a bookmark.", func(b figures) uint64 { return b.Failed })
	s.seconds("frozen_seconds_total", "Total time for which bookmarks froze applications.", func(b figures) float64 { return b.Frozen.AsDuration().Seconds() })
	s.gauge("last_frozen_seconds", "Duration of the most recent application freeze for a bookmark.", func(b figures) (float64, bool) {
		return b.LastFrozen.AsDuration().Seconds(), b.LastFrozen.AsDuration() > 0
	})
	s.gauge("last_app_timestamp_seconds", "Unix time of the last application-consistent bookmark.", func(b figures) (float64, bool) {
		return float64(b.LastApp.AsTime().UnixNano()) / 1e9, b.LastApp != nil
	})
	s.gauge("frozen", "1 while applications are frozen for a bookmark.", func(b figures) (float64, bool) { return truth(b.FrozenSince != nil) })
	return s
}

// checkShelf has how the last recovery check of a group went.
func checkShelf() shelf[*adminv1.Check] {
	type last = *adminv1.Check
	s := shelf[last]{prefix: "redoubt_check_", labels: []string{"group", "script", "node"}}
	s.gauge("passed", "1 if the group's last recovery check passed.", func(c last) (float64, bool) { return truth(c.Passed) })
	s.gauge("ran", "0 if the last recovery check could not examine the disks.", func(c last) (float64, bool) { return truth(!c.NotRun) })
	s.gauge("timestamp_seconds", "Unix time at which the last recovery check finished.", func(c last) (float64, bool) {
		return float64(c.Time.AsTime().UnixNano()) / 1e9, c.Time != nil
	})
	s.gauge("rto_seconds", "Time that the last recovery check took to make every disk readable.", func(c last) (float64, bool) {
		return c.Rto.AsDuration().Seconds(), c.Rto != nil
	})
	return s
}

func known[N uint32 | uint64 | float64](v N) (float64, bool) { return float64(v), true }

func unixTime(t *timestamppb.Timestamp) (float64, bool) { return float64(t.GetSeconds()), t != nil }

func inLastVerification(g *adminv1.Group, n uint64) (float64, bool) {
	return float64(n), g.Verify.GetLast() != nil
}

func truth(b bool) (float64, bool) {
	if b {
		return 1, true
	}
	return 0, true
}
