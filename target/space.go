package target

import (
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/segment"
)

const (
	// reservedFiles is how many shard log files must still fit on each node for every host to be
	// served. The last space is reserved for the hosts that have less than their share.
	reservedFiles = 4
	// sharesAge is how long the usage of the hosts is cached, since every delta asks for it.
	sharesAge = time.Second
)

// spaceGuard keeps one host from filling the site and stopping the others, and frees space for failovers.
type spaceGuard struct {
	*localNode
	log     *segment.Log
	peers   *peers.Peers
	dir     string
	free    func(dir string) (uint64, error)
	quota   uint64 // bytes per host; 0 for no limit
	reserve uint64 // bytes of reservedFiles
	spare   atomic.Pointer[func() uint64]

	mu      sync.Mutex
	checked time.Time
	waiting map[string]string // the result of overdrawn at that time
}

// logSpace is the gc.Space of a store.
type logSpace struct{ o *Options }

// Free returns the free bytes of the shard log's file system.
func (s logSpace) Free() (uint64, error) { return s.o.Free(s.o.Dir) }

// freeSpace returns the free space of the shard log's file system, or nil if that is unknown.
func (s *spaceGuard) freeSpace() *peers.Room {
	free, err := s.free(s.dir)
	_, size, serr := vfs.Space(s.dir)
	if err != nil || serr != nil {
		return nil
	}
	level, spare, needed := segment.RoomNone, s.spareBytes(), s.log.Needed()
	if free >= needed {
		level = s.log.Room(free+spare, size)
	}
	r := &peers.Room{Free: free, Size: size, Level: level.String(), Spare: spare, Memory: usableMemory()}
	if level == segment.RoomNone {
		r.Needed = needed
	}
	return r
}

// usableMemory returns the computer's memory, or the daemon's limit if that is lower.
var usableMemory = sync.OnceValue(func() uint64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return 0
	}
	return min(info.Totalram*uint64(info.Unit), uint64(debug.SetMemoryLimit(-1)))
})

// TellSpare has the node count what spare returns as space that the history can have.
func (s *spaceGuard) TellSpare(spare func() uint64) { s.spare.Store(&spare) }

func (s *spaceGuard) spareBytes() uint64 {
	if spare := s.spare.Load(); spare != nil {
		return (*spare)()
	}
	return 0
}

// forHistory returns how many more bytes the shard log can get.
func (s *spaceGuard) forHistory() (uint64, error) {
	free, err := s.free(s.dir)
	return free + s.spareBytes(), err
}

// MakeRoom ensures that n bytes are free in dir for a failover. If dir is on the file system of the
// shard log, the log releases its reserved space if necessary.
func (s *spaceGuard) MakeRoom(dir string, n uint64) error {
	free, err := s.free(dir)
	if err == nil && free < n && oneFileSystem(dir, s.dir) {
		if err = s.log.Spare(); err == nil {
			free, err = s.free(dir)
		}
	}
	if err == nil && free < n {
		err = &redoubt.Error{Op: "find free space on node", Object: string(s.self), Err: fmt.Errorf("only %d bytes are free, and %d are needed: %w: %w", free, n, redoubt.ErrUnavailable, syscall.ENOSPC),
			Hint: "free up space on the file system of " + dir + ", or choose another node with --node"}
	}
	return err
}

func oneFileSystem(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev == y.Dev
}

// overdrawn returns the hosts whose writes must wait, with the reasons. bytes is what each host
// stores at the site. If short is set, the remaining space is for the hosts that have at most an
// equal share. quota is the most that any host may store, or 0 for no limit.
func overdrawn(bytes map[string]uint64, short bool, quota uint64) map[string]string {
	var total uint64
	for _, n := range bytes {
		total += n
	}
	over := map[string]string{}
	for host, n := range bytes {
		switch share := total / uint64(len(bytes)); {
		case quota > 0 && n >= quota:
			over[host] = fmt.Sprintf("host %s stores %d MiB at the secondary site, and its quota is %d MiB", host, n>>20, quota>>20)
		case short && len(bytes) > 1 && n > share:
			over[host] = fmt.Sprintf("the secondary site is nearly full, and host %s stores %d MiB, more than its equal share of %d MiB", host, n>>20, share>>20)
		}
	}
	return over
}

// whyWaiting returns why the writes of the group's host must wait, or "".
func (s *spaceGuard) whyWaiting(id redoubt.GroupID) string {
	g, ok := s.catalog.Group(id)
	if !ok || !states.Writer(g.Writer).IsHost() {
		return "" // production at the secondary itself never waits
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := s.now(); s.waiting == nil || now.Sub(s.checked).Abs() >= sharesAge {
		bytes := map[string]uint64{}
		for _, g := range s.catalog.Groups() {
			bytes[g.Source] += s.catalog.Redundancy(g.ID).Bytes
		}
		s.checked, s.waiting = now, overdrawn(bytes, s.nearlyFull(), s.quota)
	}
	return s.waiting[g.Source]
}

// nearlyFull reports whether an active node has only its reserve left.
func (s *spaceGuard) nearlyFull() bool {
	for _, n := range s.catalog.Nodes() {
		if r, ok := s.peers.Room(n.ID); ok && n.State == catalog.NodeActive && r.Free < s.reserve {
			return true
		}
	}
	return false
}

// waitForQuota blocks until the stream's host may store d, or the stream ends. No heartbeat is read
// meanwhile, so it records the contact itself: the connection would end if the host were gone.
func (st *stream) waitForQuota(d *ship.Delta) {
	for first := true; ; first = false {
		why := st.in.space.whyWaiting(st.group)
		if why == "" {
			return
		}
		if first {
			st.in.complaints.Warn(st.in.logger, time.Now(), "share "+string(st.group), "not accepting a host's writes because it uses too much space", "group", st.group, "why", why)
		}
		st.recordContact(d.Last, d.LastTime)
		if uptime.Sleep(st.ctx, sharesAge) != nil {
			return
		}
	}
}

// Share returns a problem if the writes of the group's host wait because it uses too much space.
func (s *spaceGuard) Share(id redoubt.GroupID) []ship.Trouble {
	why := s.whyWaiting(id)
	if why == "" {
		return nil
	}
	return AsTroubles(health.Share.New(why))
}
