package target

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/peers"
)

// left says what the file system of the shard log has left; nil if it cannot be
// asked.
func (s *Store) left() *peers.Room {
	free, err := s.o.Free(s.o.Dir)
	_, size, serr := vfs.Space(s.o.Dir)
	if err != nil || serr != nil {
		return nil
	}
	return &peers.Room{Free: free, Size: size, Level: s.log.Room(free, size).String()}
}

// MakeRoom sees to it that n bytes are free in dir for what cannot wait, a failover: if it
// shares its file system with the shard log, that gives up the room that it keeps for itself.
func (s *Store) MakeRoom(dir string, n uint64) error {
	free, err := s.o.Free(dir)
	if err == nil && free < n && oneFileSystem(dir, s.o.Dir) {
		if err = s.log.Spare(); err == nil {
			free, err = s.o.Free(dir)
		}
	}
	if err == nil && free < n {
		err = &redoubt.Error{Op: "make room at node", Object: string(s.o.ID), Err: fmt.Errorf("%d bytes are free, %d are needed: %w: %w", free, n, redoubt.ErrUnavailable, syscall.ENOSPC),
			Hint: "free space on the file system of " + dir + ", or choose another node: --node"}
	}
	return err
}

func oneFileSystem(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev == y.Dev
}

// lastFiles is how many shard log files must fit on each node for every host to be
// served. The room of the last ones is for those that have less than their share.
const lastFiles = 4

// sharesAge is for how long a look at who has how much is good: every delta asks.
const sharesAge = time.Second

// shares remembers which hosts must wait, so that one that fills the site does not
// stop the others.
type shares struct {
	mu   sync.Mutex
	at   time.Time
	over map[string]string // by host: why
}

// overdrawn says which hosts must wait. bytes is what each has at the secondary;
// short: the room that is left is for those who have less than an equal share; quota:
// the most that any host may have, 0: no bound.
func overdrawn(bytes map[string]uint64, short bool, quota uint64) map[string]string {
	var total uint64
	for _, n := range bytes {
		total += n
	}
	over := map[string]string{}
	for host, n := range maps.All(bytes) {
		switch share := total / uint64(len(bytes)); {
		case quota > 0 && n >= quota:
			over[host] = fmt.Sprintf("%s has %d MiB at the secondary, its quota is %d", host, n>>20, quota>>20)
		case short && len(bytes) > 1 && n > share:
			over[host] = fmt.Sprintf("%s has %d MiB at a secondary that is nearly full, its share is %d", host, n>>20, share>>20)
		}
	}
	return over
}

// overdrawn says why the writes of the group's host must wait; "": they need not.
func (s *Store) overdrawn(id redoubt.GroupID) string {
	g, ok := s.catalog.Group(id)
	if !ok || !strings.HasPrefix(g.Writer, "source/") {
		return "" // production at the secondary itself never waits
	}
	s.shares.mu.Lock()
	defer s.shares.mu.Unlock()
	if now := s.o.Now(); s.shares.over == nil || now.Sub(s.shares.at).Abs() >= sharesAge {
		bytes := map[string]uint64{}
		for _, g := range s.catalog.Groups() {
			bytes[g.Source] += s.catalog.Redundancy(g.ID).Bytes
		}
		s.shares.at, s.shares.over = now, overdrawn(bytes, s.short(), uint64(max(s.o.Quota, 0)))
	}
	return s.shares.over[g.Source]
}

// short reports whether a node has room for the last files only.
func (s *Store) short() bool {
	for _, n := range s.catalog.Nodes() {
		if r, ok := s.peers.Room(n.ID); ok && n.State == catalog.NodeActive && r.Free < lastFiles*uint64(s.o.LogFileSize) {
			return true
		}
	}
	return false
}

// await returns when the stream's host may store d, or the stream is over. No
// heartbeat is read meanwhile; the host is there all the same, or its connection would end.
func (st *stream) await(ctx context.Context, d *ship.Delta) {
	for why := ""; ; {
		now := st.s.overdrawn(st.group)
		if now != "" && why == "" {
			st.s.complaints.Warn(st.s.o.Logger, time.Now(), "share "+string(st.group), "the writes of a host wait", "group", st.group, "why", now)
		}
		if why = now; why == "" {
			return
		}
		st.contact(d.Last, d.LastTime)
		select {
		case <-ctx.Done():
			return
		case <-time.After(sharesAge):
		}
	}
}

// Share says that the writes of the group's host wait because it has too much.
func (s *Store) Share(id redoubt.GroupID) []ship.Trouble {
	why := s.overdrawn(id)
	if why == "" {
		return nil
	}
	return []ship.Trouble{{Critical: true, Code: "share", Text: why + ": its writes wait in its journal",
		Hint: "let go of points (redoubt retention set), add a node, or give the nodes more room"}}
}
