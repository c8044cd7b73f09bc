package target

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Options of a Store. Node, Dir, FS, RPC and Pool are required.
type Options struct {
	Node *cluster.Node
	ID   redoubt.NodeID // this node; default Node.ID()
	Dir  string         // holds the shard log and the index
	FS   vfs.FS
	RPC  *rpc.Server // Open registers the methods target.*
	Pool *rpc.Pool
	// Keys encrypt the stored data. If nil, nothing is encrypted.
	Keys secret.GroupKeys
	// KeysMissing, if set, returns why Keys cannot encrypt. Meanwhile the node is given no shards.
	KeysMissing func() error
	// Logger may be nil: no logging.
	Logger *slog.Logger
	Now    func() time.Time // default time.Now
	// Uptime is a clock that cannot be set, by which Now is judged; default
	// uptime.Now, or none where Now is set.
	Uptime func() time.Duration
	// FirstEpoch, if set, returns the epoch of the failover that a group's production has continued
	// on other nodes, or else the group's epoch.
	FirstEpoch func(catalog.Group) redoubt.Epoch
	// SharesLink, if set, reports whether a source is under a limit with other hosts, by the
	// documents of the catalog.
	SharesLink func(host string) bool

	K, M int // shards of a group whose source asks for no number; default 2+1

	CacheBytes   int64         // bound on inflated blocks in memory; default 128 MiB
	IndexBytes   int64         // bound on index blocks in memory; default 64 MiB
	IndexReclaim time.Duration // how often the index takes space back; default 10 min
	ListBytes    int64         // bound on what the shard log's files list, in memory; default 16 MiB
	HeadBytes    int64         // bound on parsed heads in memory; default 32 MiB
	PendingBytes int64         // bound on deltas that are not committed yet, over all groups; default 256 MiB
	LogFileSize  int64         // of a shard log file; default 256 MiB
	PutTimeout   time.Duration // after which a node that is needed for redundancy only is given up; default 3 s
	RepairBytes  int64         // bytes a second that repair writes at most, and that it reads here at most for other nodes; default 64 MiB, or what the disks have to spare for a rebuild
	RepairLag    time.Duration // how long a delta may wait for its commit before repair gives way; default 1 s
	ScrubBytes   int64         // bytes a second that the scrub reads at most; default: see scrub.Scrubber.Rate; below 0: no scrub
	ScrubEvery   time.Duration // from the beginning of a scrub pass to that of the next; default a week
	CompareBytes int64         // bytes a second that are read at most to be compared with a source; default 256 MiB
	GroupsEach   int           // bound on the groups of one source; default 1024
	LifeGrace    time.Duration // how long a source has to answer when another host speaks as it; default 5 s
	OrphanGrace  time.Duration // how long a shard is kept that no manifest will name; default 1 h
	RetainEvery  time.Duration // interval at which a group's history is thinned; default 1 min; negative: by calls of Retain only
	RegionBytes  int64         // the smallest range of a disk that compaction merges at once; default 128 MiB; negative: no compaction
	// Policy is that of groups that have none of their own; nil: timeline.DefaultPolicy.
	Policy *timeline.Policy
	Free   func(dir string) (uint64, error) // free bytes of a file system; default statfs

	Quota int64 // bytes that all groups of one source may have on all nodes; 0: no bound but the nodes' room

	// Allotted returns what site policies give a group in place of Policy; nil, and a nil result: nothing.
	Allotted func(*catalog.Catalog, *catalog.Group) (*timeline.Policy, error)

	// OnLockViolation may be nil. It is called when this node keeps data of a locked group that the
	// catalog wants freed, at most once an hour for each group. The group is empty if this node's own
	// record of locks is damaged.
	OnLockViolation func(redoubt.GroupID, error)

	Tick time.Duration // of repair, contact exchange and probing of nodes that are down; default 500 ms

	spareBytes int64         // see repair.Options.Spare
	sweepCheck time.Duration // how often the node checks whether stored checksums need a sweep; default 1 min; below 0: never
}

func (o *Options) defaults() error {
	if o.Node == nil || o.Dir == "" || o.FS == nil || o.RPC == nil || o.Pool == nil {
		return &redoubt.Error{Op: "open store", Object: o.Dir, Err: redoubt.ErrInvalid, Hint: "the options Node, Dir, FS, RPC and Pool are required"}
	}
	if o.ID == "" {
		o.ID = o.Node.ID()
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Now == nil {
		o.Now = time.Now
		if o.Uptime == nil {
			o.Uptime = uptime.Now
		}
	}
	if o.Free == nil {
		o.Free = func(dir string) (uint64, error) {
			free, _, err := vfs.Space(dir)
			return free, err
		}
	}
	if o.FirstEpoch == nil {
		o.FirstEpoch = func(g catalog.Group) redoubt.Epoch { return g.Epoch }
	}
	if o.SharesLink == nil {
		o.SharesLink = func(string) bool { return false }
	}
	if o.OnLockViolation == nil {
		o.OnLockViolation = func(redoubt.GroupID, error) {}
	}
	if o.K == 0 {
		o.K, o.M = 2, 1
	}
	o.RetainEvery, o.sweepCheck = cmp.Or(o.RetainEvery, time.Minute), cmp.Or(o.sweepCheck, time.Minute)
	setDefault(&o.CacheBytes, 128<<20)
	setDefault(&o.IndexBytes, 64<<20)
	setDefault(&o.ListBytes, 16<<20)
	setDefault(&o.HeadBytes, 32<<20)
	setDefault(&o.PendingBytes, 256<<20)
	setDefault(&o.LogFileSize, 256<<20)
	if o.RepairBytes <= 0 {
		o.RepairBytes, o.spareBytes = 64<<20, 2<<30
	}
	setDefault(&o.CompareBytes, 256<<20)
	setDefault(&o.PutTimeout, 3*time.Second)
	setDefault(&o.RepairLag, time.Second)
	setDefault(&o.ScrubEvery, 7*24*time.Hour)
	setDefault(&o.GroupsEach, 1024)
	setDefault(&o.LifeGrace, 5*time.Second)
	setDefault(&o.OrphanGrace, time.Hour)
	setDefault(&o.Tick, 500*time.Millisecond)
	return nil
}

// setDefault sets *v to value unless it is positive.
func setDefault[T ~int | ~int64](v *T, value T) {
	if *v <= 0 {
		*v = value
	}
}
