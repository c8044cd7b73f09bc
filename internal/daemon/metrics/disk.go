package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// diskShelf has what clients do to a disk.
func diskShelf() shelf[*adminv1.Disk] {
	type disk = *adminv1.Disk
	s := shelf[disk]{prefix: "redoubt_disk_", labels: []string{"group", "role", "disk"}}
	s.gauge("size_bytes", "Size of the disk.", func(d disk) (float64, bool) { return known(d.Size) })
	s.gauge("clients", "NBD connections that use the disk.", func(d disk) (float64, bool) { return known(d.Clients) })
	s.gauge("pieces", "Number of written ranges that are in memory but not yet in the disk's image.", func(d disk) (float64, bool) { return known(d.Figures.Pieces) })
	s.counter("reads_total", "Read requests served.", func(d disk) uint64 { return d.Figures.Reads })
	s.counter("read_bytes_total", "Bytes read by clients.", func(d disk) uint64 { return d.Figures.ReadBytes })
	s.counter("slow_reads_total", "Reads that waited for the image's storage or were larger than 256 KiB.", func(d disk) uint64 { return d.Figures.SlowReads })
	s.counter("writes_total", "Writes journalled; a request that crosses a multiple of 256 KiB counts as several.", func(d disk) uint64 { return d.Figures.Writes })
	s.counter("written_bytes_total", "Bytes written to the disk.", func(d disk) uint64 { return d.Figures.WriteBytes })
	s.counter("zeroes_total", "Ranges of the disk that were zeroed.", func(d disk) uint64 { return d.Figures.Zeroes })
	s.counter("zeroed_bytes_total", "Bytes of the disk that were zeroed.", func(d disk) uint64 { return d.Figures.ZeroBytes })
	s.counter("trims_total", "Ranges of the disk that were trimmed.", func(d disk) uint64 { return d.Figures.Trims })
	s.counter("trimmed_bytes_total", "Bytes of the disk that were trimmed.", func(d disk) uint64 { return d.Figures.TrimBytes })
	s.counter("flushes_total", "Flush requests, not counting FUA writes.", func(d disk) uint64 { return d.Figures.Flushes })
	s.counter("unaligned_writes_total", "Unaligned writes, which had to read a sector first.", func(d disk) uint64 { return d.Figures.Unaligned })
	s.counter("errors_total", "NBD requests that failed.", func(d disk) uint64 { return d.Figures.Errors })
	s.counter("applied_bytes_total", "Bytes written to the image file or device.", func(d disk) uint64 { return d.Figures.AppliedBytes })
	s.counter("applies_total", "Write calls made to the image file or device.", func(d disk) uint64 { return d.Figures.Applies })
	s.times("read_latency_seconds", "Latency of reads.", func(d disk) *adminv1.Histogram { return d.Figures.ReadLatencyNs })
	s.times("write_latency_seconds", "Latency of writes, zeroes and trims, including the sync for FUA.", func(d disk) *adminv1.Histogram { return d.Figures.WriteLatencyNs })
	s.times("flush_latency_seconds", "Latency of flushes.", func(d disk) *adminv1.Histogram { return d.Figures.FlushLatencyNs })
	return s
}

// imageShelf has how far the images are behind the journal.
func imageShelf() shelf[*adminv1.GroupFigures] {
	type figures = *adminv1.GroupFigures
	s := shelf[figures]{prefix: "redoubt_apply_", labels: []string{"group", "role"}}
	s.gauge("unapplied_writes", "Journalled writes that are not yet in the images.", func(f figures) (float64, bool) { return known(f.UnappliedWrites) })
	s.gauge("unapplied_bytes", "Size of the journalled writes that are not yet in the images.", func(f figures) (float64, bool) { return known(f.UnappliedBytes) })
	s.gauge("unapplied_seconds", "Age of the oldest write that is not yet in the images.", func(f figures) (float64, bool) { return known(f.UnappliedSeconds) })
	s.gauge("unsynced_writes", "Writes not yet synced to the images. After a power cut, they are replayed from the journal.", func(f figures) (float64, bool) { return known(f.UnsyncedWrites) })
	s.gauge("unsynced_bytes", "Size of the writes not yet synced to the images.", func(f figures) (float64, bool) { return known(f.UnsyncedBytes) })
	s.gauge("unsynced_seconds", "Age of the oldest write not yet synced to the images.", func(f figures) (float64, bool) { return known(f.UnsyncedSeconds) })
	s.gauge("memory_bytes", "Memory used by writes not yet in the images.", func(f figures) (float64, bool) { return known(f.MemoryBytes) })
	s.gauge("memory_limit_bytes", "Memory limit for writes not yet in the images.", func(f figures) (float64, bool) { return known(f.MemoryLimitBytes) })
	s.gauge("waiting_writers", "Writers that are blocked waiting for memory or journal space.", func(f figures) (float64, bool) { return known(f.WaitingWriters) })
	s.counter("rounds_total", "Batches of writes applied to the images.", func(f figures) uint64 { return f.ApplyRounds })
	return s
}

// journalShelf has how a journal grows and becomes durable.
func journalShelf() shelf[*adminv1.Journal] {
	type journal = *adminv1.Journal
	s := shelf[journal]{prefix: "redoubt_journal_", labels: []string{"group", "role"}}
	s.gauge("fill_ratio", "Fraction of the journal in use, from 0 to 1.", func(j journal) (float64, bool) {
		return float64(j.UsedBytes) / float64(max(1, j.MaxBytes)), j.MaxBytes > 0
	})
	s.gauge("segments", "Journal segment files that hold records.", func(j journal) (float64, bool) { return known(j.Figures.Segments) })
	s.gauge("files", "Journal segment files, including preallocated and free ones.", func(j journal) (float64, bool) { return known(j.Figures.Files) })
	s.counter("appends_total", "Batches of records appended to the journal.", func(j journal) uint64 { return j.Figures.Appends })
	s.counter("records_total", "Records appended to the journal.", func(j journal) uint64 { return j.Figures.Records })
	s.counter("sync_calls_total", "Requests to make the journal durable.", func(j journal) uint64 { return j.Figures.SyncCalls })
	s.times("fdatasync_seconds", "Duration of each fdatasync of the journal.", func(j journal) *adminv1.Histogram { return j.Figures.FdatasyncNs })
	s.sizes("commit_records", "Records made durable by each journal sync.", func(j journal) *adminv1.Histogram { return j.Figures.CommitRecords })
	s.sizes("commit_callers", "Number of sync requests combined into each journal sync.", func(j journal) *adminv1.Histogram { return j.Figures.CommitCallers })
	return s
}

// streamShelf has what is shipped to the other site.
func streamShelf() shelf[stream] {
	s := shelf[stream]{prefix: "redoubt_ship_", labels: []string{"group", "role", "stream"}}
	s.gauge("connected", "1 while the replication stream is connected.", func(x stream) (float64, bool) { return truth(x.connected) })
	s.gauge("lag_writes", "Writes that the other site has not acknowledged.", func(x stream) (float64, bool) { return known(x.figures.LagWrites) })
	s.gauge("lag_seconds", "Age of the oldest write that the other site has not acknowledged.", func(x stream) (float64, bool) { return known(x.figures.LagSeconds) })
	s.gauge("link_bytes_per_second", "Link throughput, measured over the last 4 MiB sent.", func(x stream) (float64, bool) {
		return x.figures.LinkBytesPerSecond, x.figures.LinkBytesPerSecond > 0
	})
	s.gauge("in_flight_deltas", "Batches of writes sent and not yet acknowledged.", func(x stream) (float64, bool) { return known(x.figures.InFlight) })
	s.counter("deltas_total", "Batches of writes sent, including retransmissions.", func(x stream) uint64 { return x.figures.Deltas })
	s.counter("raw_bytes_total", "Bytes replicated, before compression.", func(x stream) uint64 { return x.rawBytes })
	s.counter("wire_bytes_total", "Bytes replicated, after compression.", func(x stream) uint64 { return x.bytes })
	s.counter("connects_total", "Replication connections opened.", func(x stream) uint64 { return x.figures.Connects })
	codec := prometheus.NewDesc(s.prefix+"codec_info", "Always 1. The codec label gives the compression algorithm in use.", append(s.labels, "codec"), nil)
	s.figures = append(s.figures, figure[stream]{codec, func(x stream, labels []string, ch chan<- prometheus.Metric) {
		ch <- prometheus.MustNewConstMetric(codec, prometheus.GaugeValue, 1, append(labels[:len(labels):len(labels)], x.figures.Codec)...)
	}})
	return s
}
