// Package relay stores and forwards the sealed deltas of the hosts of a site: a Relay takes them
// into spools and feeds the trunk from these, a Client deposits them. See DESIGN.md and
// docs/internals/formats/spool.md.
package relay

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/relay/trunk"
	"github.com/redoubt-dr/redoubt/ship"
)

// Options say where a Relay keeps deltas and how it delivers them.
type Options struct {
	FS          vfs.FS
	Dir         string // of the spools
	IdentityDir string // remembers that there was a Dir
	Room        int64  // bytes of all spools; 0: what the file system has
	Space       func(dir string) (free, size uint64, err error)

	Trunk *trunk.Trunk // which the caller runs
	// Reached asks the secondary for the last LSN that it has of an epoch that is over.
	Reached func(context.Context, ship.Account) (redoubt.LSN, error)

	Silence time.Duration // a host that says nothing for so long is gone; default 6 s
	Logger  *slog.Logger
	Now     func() time.Time
}

// Relay keeps an account for each epoch of each group of its hosts. Its methods may be called
// concurrently.
type Relay struct {
	o        Options
	instance string
	lock     io.Closer
	ctx      context.Context
	cancel   context.CancelFunc
	acceptor netmux.Acceptor
	workers  sync.WaitGroup
	causes   complaint.Causes
	untidy   bell.Bell

	mu       sync.Mutex // also guards the state of accounts; never held to wait for a spool
	accounts map[key]*account
	total    usage
	hosts    map[string]*usage
	freed    chan struct{} // closed when there may be room again; nil: no account waits
	trend    trend
	lost     string
	lostAt   time.Time
}

// Open reads the spools and begins to deliver them.
func Open(o Options) (*Relay, error) {
	o.Logger, o.Silence = cmp.Or(o.Logger, slog.New(slog.DiscardHandler)), cmp.Or(o.Silence, defaultSilence)
	r := &Relay{o: o, untidy: bell.New(), accounts: map[key]*account{}, hosts: map[string]*usage{}}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	if err := r.load(); err != nil {
		return nil, &redoubt.Error{Op: "open the relay's spools in", Object: o.Dir, Err: errors.Join(err, r.Close())}
	}
	r.workers.Go(r.keepTidy)
	return r, nil
}

func (r *Relay) load() (err error) {
	if err := vfs.MakeDir(r.o.FS, r.o.Dir, 1); err != nil {
		return err
	}
	if l, ok := r.o.FS.(vfs.Locker); ok {
		if r.lock, err = l.Lock(filepath.Join(r.o.Dir, "lock")); err != nil {
			return err
		}
	}
	if err := r.identify(); err != nil {
		return err
	}
	entries, err := r.o.FS.ReadDir(r.o.Dir)
	for _, e := range entries {
		if k, ok := parseKey(e.Name()); ok {
			if _, err := r.account(k); err != nil { // the other groups go on
				r.lose(err.Error())
			}
		}
	}
	return err
}

// Serve takes the deposits of the sources that l has let in, until Close.
func (r *Relay) Serve(l net.Listener) error {
	return r.acceptor.Serve("accept connections from hosts", l, r.serve)
}

// Close hangs up and stops delivering.
func (r *Relay) Close() error {
	r.acceptor.Close()
	r.cancel()
	r.acceptor.Wait()
	r.workers.Wait()
	if r.lock == nil {
		return nil
	}
	return r.lock.Close()
}

func (r *Relay) all() []*account {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.accounts))
}

func (r *Relay) locked(fn func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fn()
}
