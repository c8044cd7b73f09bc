package export

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/cluster/operation"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/verifyschedule"
	"github.com/redoubt-dr/redoubt/target"
)

// exportRoom is what the journal of an instance and its index take at first, in bytes.
const exportRoom = 128 << 20

// Options are what a Manager needs. All are required but Keys, Machines, Logger and Now.
type Options struct {
	ID         redoubt.NodeID
	Node       *cluster.Node
	Store      *target.Store
	Dir        string // folders of the instances
	RunDir     string // NBD sockets
	JournalMax int64  // bytes of journal for each instance; default 4 GiB

	// Hydrate says which instances are copied to this node without being asked:
	// HydrateNone, HydrateAuto, HydrateFailover or HydrateAll. HydrateRate bounds the
	// copy of each, in bytes a second; default 64 MiB.
	Hydrate     HydratePolicy
	HydrateRate int64

	// Relayed reports whether a source is behind a relay, which finds it by name: it is dialled as
	// NAME@HOST:PORT then. It may be nil.
	Relayed func(source pki.Identity) bool
	// DialTarget connects to a master target's shipping port, DialSource to a source's.
	DialTarget, DialSource func(ctx context.Context, addr string) (net.Conn, error)
	// DialCompare connects to a source to compare hashes with it.
	DialCompare func(ctx context.Context, addr string) (net.Conn, error)

	// Listen opens the NBD socket of an instance; default blockdev.ListenUnix.
	Listen func(path string) (net.Listener, error)

	// Keys encrypt the files of the instances. If it is nil, new instances are not encrypted.
	Keys secret.GroupKeys

	Machines Machines

	Logger *slog.Logger
	Now    func() time.Time
}

// Manager holds the instances of one node and runs failover, test failover,
// reverse replication and failback on it. Methods may be called concurrently;
// operations on one group run one after the other.
type Manager struct {
	o   Options
	ctx context.Context // ends with Close
	end context.CancelFunc
	wg  sync.WaitGroup

	complaints complaint.Causes // of what is tried again every second
	hydrating  chan struct{}    // see hydrateOptions.slots
	keying     sync.Mutex       // keeps two openings of one instance from choosing different keys
	pacer      verifyschedule.Pacer
	monitor    blockdev.Monitor // of the data files of all productions

	mu    sync.Mutex
	tests map[string]*Instance
	prod  map[redoubt.GroupID]*production
	busy  map[redoubt.GroupID]chan struct{} // held while an operation on the group runs

	asking map[redoubt.GroupID]bool // whether the old primary is there
	closed map[string]error         // by folder: why an instance could not be opened again

	jobs *operation.Driver
}

// Open returns a Manager that opens again, in the background, what was open
// when the node stopped.
func Open(o Options) (*Manager, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.HydrateRate <= 0 {
		o.HydrateRate = 64 << 20
	}
	if o.Listen == nil {
		o.Listen = blockdev.ListenUnix
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if err := errors.Join(vfs.MakeDir(vfs.OS, o.Dir, 1), os.MkdirAll(o.RunDir, 0o700)); err != nil {
		return nil, err
	}
	if err := sweep(o.Dir); err != nil {
		return nil, err
	}
	m := &Manager{o: o, tests: map[string]*Instance{}, prod: map[redoubt.GroupID]*production{}, busy: map[redoubt.GroupID]chan struct{}{}, asking: map[redoubt.GroupID]bool{}, closed: map[string]error{}}
	m.hydrating = make(chan struct{}, hydrateSlots)
	m.ctx, m.end = context.WithCancel(context.Background())
	dirs, err := filepath.Glob(filepath.Join(o.Dir, "*", "*"))
	if err != nil {
		return nil, err
	}
	for _, dir := range dirs {
		if fi, err := os.Stat(dir); err == nil && fi.IsDir() && !IsUnstored(filepath.Base(dir)) {
			m.wg.Go(func() { m.reopen(dir) })
		}
	}
	m.jobs = operation.Open(m.ctx, operation.Options{ID: o.ID, Cluster: o.Node, Kind: m.jobKind(), Logger: o.Logger, Now: o.Now})
	m.wg.Go(m.reverseByItself)
	m.wg.Go(m.tidy)
	o.Store.Peers().TellFaults(m.ownFaults)
	return m, nil
}

// Close closes all instances; what was written in them is kept. Production
// instances open again when the node starts.
func (m *Manager) Close() error {
	m.end()
	m.jobs.Wait()
	m.wg.Wait()
	// Closing a production waits for goroutines that take m.mu, so it must not be held.
	m.mu.Lock()
	tests, productions := maps.Clone(m.tests), maps.Clone(m.prod)
	m.mu.Unlock()
	var err error
	for _, in := range tests {
		err = errors.Join(err, in.close())
	}
	for _, p := range productions {
		err = errors.Join(err, p.close())
	}
	return err
}

// lock waits until no other operation runs on the group.
func (m *Manager) lock(ctx context.Context, id redoubt.GroupID) (unlock func(), err error) {
	m.mu.Lock()
	ch, ok := m.busy[id]
	if !ok {
		ch = make(chan struct{}, 1)
		m.busy[id] = ch
	}
	m.mu.Unlock()
	select {
	case ch <- struct{}{}:
		return func() { <-ch }, nil
	case <-ctx.Done():
		return nil, &redoubt.Error{Op: "wait for the running operation on group", Object: string(id), Err: ctx.Err()}
	}
}

// begin starts an operation on the group: it waits for its turn and reads the
// group as it is then. The caller ends it with unlock.
func (m *Manager) begin(ctx context.Context, id redoubt.GroupID) (g catalog.Group, unlock func(), err error) {
	m.idle(ctx, id)
	if unlock, err = m.lock(ctx, id); err != nil {
		return catalog.Group{}, nil, err
	}
	if g, err = m.group(ctx, id); err != nil {
		unlock()
		return catalog.Group{}, nil, err
	}
	return g, unlock, nil
}

// group reads the group from a catalog that is at least as new as the call.
func (m *Manager) group(ctx context.Context, id redoubt.GroupID) (catalog.Group, error) {
	return m.o.Store.History().CurrentGroup(ctx, id)
}

// reopen opens the instance in dir again after a restart, trying until the
// catalog and the history are there, or removes it if it is over.
func (m *Manager) reopen(dir string) {
	spec, err := loadSpec(dir)
	if _, test := TestNode(spec.ID); err != nil && spec.Kind == KindTest && !test {
		return // not an instance's folder
	}
	if m.misplaced(dir, spec) {
		m.watchMisplaced(dir, spec)
		return
	}
	if err != nil {
		m.o.Logger.Error("cannot reopen an export after the restart", "dir", dir, "err", err)
		if m.noteClosed(dir, err); !errors.Is(err, errDamaged) {
			return
		}
	}
	log := m.o.Logger.With("group", string(spec.Group), "export", spec.ID)
	for {
		over, err := m.tryReopen(spec, dir)
		if !lost(m.whyClosed(dir)) || over { // else it stays lost, whatever else fails meanwhile
			m.noteClosed(dir, err)
		}
		if over && err == nil {
			err = m.retire(dir, spec)
		}
		switch {
		case over && err == nil:
			log.Info("cleaned up an export that is no longer in use")
			return
		case spec.Kind == KindTest && errors.Is(err, errDamaged):
			log.Error("cannot reopen the test failover", "err", err, "hint", "run redoubt failover cleanup to delete the test failover")
			return
		case over:
			log.Error("cannot delete an export that is no longer in use", "dir", dir, "err", err)
		case err == nil:
			log.Info("export reopened", "kind", string(spec.Kind), "point", spec.Point.String())
			return
		}
		if !over {
			m.complaints.Warn(log, m.o.Now(), dir+err.Error(), "cannot reopen the export yet; retrying", "err", err, "hint", redoubt.Hint(err))
		}
		if uptime.Sleep(m.ctx, time.Second) != nil {
			return
		}
	}
}

func (m *Manager) tryReopen(spec Spec, dir string) (over bool, err error) {
	g, err := m.group(m.ctx, spec.Group)
	if errors.Is(err, redoubt.ErrNotFound) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	// The name has gone to another group, or nobody was told of it yet, or not any more.
	if g.UUID != spec.UUID && spec.UUID != "" || spec.Filling || spec.Over {
		return true, nil
	}
	if spec.Kind == KindFailover && (g.Writer != catalog.TargetWriter(m.o.ID) || g.Epoch != spec.Epoch) {
		return true, nil
	}
	if err := m.whyClosed(dir); lost(err) {
		return false, err // the others are told that they may take it
	}
	if over, err := m.outlive(spec); over || err != nil {
		return over, err
	}
	if spec.Kind == KindTest { // the node may have stopped between the spec and the pin
		if err := m.pin(m.ctx, &spec); err != nil {
			return false, err
		}
	}
	in, err := m.openVetted(m.ctx, spec, dir, true)
	if err != nil {
		return false, err
	}
	if spec.Kind == KindFailover {
		return false, m.adopt(in, g)
	}
	m.mu.Lock()
	m.tests[spec.ID] = in
	m.mu.Unlock()
	return false, nil
}

// open opens an instance whose spec is durable in dir.
func (m *Manager) open(ctx context.Context, spec Spec, dir string) (*Instance, error) {
	return m.openVetted(ctx, spec, dir, false)
}

// openVetted is open; again says that the instance may have been open before.
func (m *Manager) openVetted(ctx context.Context, spec Spec, dir string, again bool) (*Instance, error) {
	key, err := m.prepareKey(&spec, dir)
	if err != nil {
		return nil, err
	}
	if err := m.bindToPoint(ctx, &spec, dir); err != nil {
		return nil, err
	}
	view, err := m.o.Store.View(ctx, spec.Group, spec.Point)
	if err != nil {
		return nil, err
	}
	name := string(spec.Group) + ".sock"
	if spec.Kind == KindTest {
		name = string(spec.Group) + "." + spec.ID + ".sock"
	}
	return openInstance(spec, key, dir, filepath.Join(m.o.RunDir, name), m.o.Listen, view, m.o.JournalMax, m.hydrateOptions(spec, dir), m.o.Logger.With("group", string(spec.Group)),
		func(in *Instance) error { return m.vet(ctx, in, again) })
}

func (m *Manager) dir(s Spec) string { return filepath.Join(m.o.Dir, string(s.Group), s.ID) }
