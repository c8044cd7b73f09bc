package export

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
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
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/clientcache"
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
	JournalMax int64  // bytes of journal for each instance; default 4 GiB, or less on a small file system

	// Hydrate says which instances are copied to this node without being asked:
	// HydrateNone, HydrateAuto, HydrateFailover or HydrateAll. HydrateRate bounds the
	// copy of each, in bytes a second; default 64 MiB.
	Hydrate     HydratePolicy
	HydrateRate int64

	// Memory is the bytes that all productions of the node share for reads and writes; default 512 MiB.
	Memory int64

	// Relayed reports whether a source is behind a relay, which finds it by name: it is dialled as
	// NAME@HOST:PORT then. It may be nil.
	Relayed func(source pki.Identity) bool
	// DialTarget connects to a master target's shipping port, DialSource to a source's.
	DialTarget, DialSource func(ctx context.Context, addr string) (net.Conn, error)
	// DialCompare connects to a source to compare hashes with it.
	DialCompare func(ctx context.Context, addr string) (net.Conn, error)
	// DialNBD connects to Manager.ServeNBD of another node. If it is nil, no client is forwarded.
	DialNBD func(ctx context.Context, addr string) (net.Conn, error)

	// Listen opens the NBD socket of an instance; default blockdev.ListenUnix.
	Listen func(path string) (net.Listener, error)

	// Keys encrypt the files of the instances. If it is nil, new instances are not encrypted.
	Keys secret.GroupKeys

	Machines Machines
	// WithdrawShares is called before an instance's writes are stopped for good. It logs its iSCSI
	// initiators out, describes them, and keeps them out until resume is called. It may be nil.
	WithdrawShares func(*Instance) (initiators []string, resume func())

	// CheckClients returns an error if a group's production has a client that a failback has not accepted
	// to cut off. It may be nil.
	CheckClients func(ctx context.Context, id redoubt.GroupID, accepted []string) error

	// SiteFlush reports whether the policy asks that a group's flushes survive the loss of its node. It may be nil.
	SiteFlush func(catalog.Group) bool
	// Shared reports whether the disks of a group may have several writers. It may be nil.
	Shared func(redoubt.GroupID) bool
	// DeletionDelay returns the time by which the site delays deletions. It may be nil.
	DeletionDelay func() time.Duration
	// Boot changes when the node reboots. It may be empty.
	Boot string

	Logger *slog.Logger
	Now    func() time.Time

	space func(dir string) (free, size uint64, err error) // vfs.Space, except in tests
}

// Manager holds the instances of one node and runs failover, test failover,
// reverse replication and failback on it. Methods may be called concurrently;
// operations on one group run one after the other.
type Manager struct {
	// Each part uses only parts that are listed before it.
	*node
	*registry
	*faults
	*pointChecks
	*standbyLogs
	*addresses
	*keptCopies
	*opener
	*unstoredWrites
	*testFailovers
	*branches
	*lifecycle
	*jobs
	*steps
	*failovers
	*failbacks
	*moves
}

func newManager(o Options) *Manager {
	if o.space == nil {
		o.space = vfs.Space
	}
	m := &Manager{node: &node{o: o}}
	m.ctx, m.end = context.WithCancel(context.Background())
	m.registry = &registry{node: m.node, tests: map[string]*Instance{}, prod: map[redoubt.GroupID]*production{},
		copies: map[redoubt.GroupID]*Instance{}, closed: map[string]error{}}
	m.faults = &faults{node: m.node, registry: m.registry}
	m.pointChecks = &pointChecks{node: m.node}
	m.standbyLogs = &standbyLogs{node: m.node, fs: fileKey.journalFS}
	m.addresses = &addresses{node: m.node, flusher: clientcache.Open(o.Dir, o.Logger), sockets: map[redoubt.GroupID]*address{}, offered: map[redoubt.GroupID]*Instance{}}
	m.keptCopies = &keptCopies{node: m.node, points: m.pointChecks, folders: map[string]*keptFolder{}}
	m.opener = &opener{node: m.node, kept: m.keptCopies, addresses: m.addresses, points: m.pointChecks, standby: m.standbyLogs, hydrating: make(chan struct{}, hydrateSlots)}
	m.unstoredWrites = &unstoredWrites{node: m.node, kept: m.keptCopies}
	m.testFailovers = &testFailovers{node: m.node, registry: m.registry, points: m.pointChecks, opener: m.opener}
	m.branches = &branches{node: m.node, points: m.pointChecks, tests: m.testFailovers}
	m.lifecycle = &lifecycle{node: m.node, registry: m.registry, opener: m.opener, kept: m.keptCopies, unstored: m.unstoredWrites}
	m.jobs = &jobs{node: m.node, registry: m.registry}
	m.steps = &steps{node: m.node, registry: m.registry, points: m.pointChecks, lifecycle: m.lifecycle, jobs: m.jobs}
	m.failovers = &failovers{node: m.node, registry: m.registry, faults: m.faults, points: m.pointChecks, lifecycle: m.lifecycle, jobs: m.jobs}
	m.failbacks = &failbacks{node: m.node, registry: m.registry, jobs: m.jobs}
	m.moves = &moves{node: m.node, registry: m.registry, faults: m.faults, points: m.pointChecks, standby: m.standbyLogs, lifecycle: m.lifecycle, jobs: m.jobs}
	return m
}

// Open returns a Manager that opens again, in the background, what was open
// when the node stopped.
func Open(o Options) (*Manager, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.HydrateRate <= 0 {
		o.HydrateRate = 64 << 20
	}
	if o.Memory <= 0 {
		o.Memory = 512 << 20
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
	m := newManager(o)
	dirs, err := filepath.Glob(filepath.Join(o.Dir, "*", "*"))
	if err != nil {
		return nil, err
	}
	m.opener.reserve.makeRoom()
	for _, dir := range dirs {
		if fi, err := os.Stat(dir); err == nil && fi.IsDir() && !IsUnstored(filepath.Base(dir)) {
			m.wg.Go(func() { m.reopen(dir) })
		}
	}
	m.driver = operation.Open(m.ctx, operation.Options{ID: o.ID, Cluster: o.Node, Kind: m.jobKind(), Logger: o.Logger, Now: o.Now})
	m.wg.Go(m.reverseByItself)
	m.wg.Go(m.tidy)
	m.wg.Go(m.followCatalog)
	m.wg.Go(m.watch)
	o.Store.Peers().Handle(methodStandby, m.answer)
	o.Store.Peers().Handle(methodKept, m.answerKept)
	o.Store.Retention().KeepFrom(m.takeoverFloor)
	o.Store.Peers().TellFaults(m.ownFaults)
	o.Store.KeepLateWrites(m.keepLate)
	o.Store.TellSpare(func() uint64 { return m.spareBytes() + m.keptBytes() })
	return m, nil
}

// Close closes all instances; what was written in them is kept. Production
// instances open again when the node starts.
func (m *Manager) Close() error {
	m.flusher.Close()
	var stopping sync.WaitGroup
	for _, p := range m.productions() {
		stopping.Go(p.mirror.stop)
	}
	stopping.Wait()
	m.end()
	m.driver.Wait()
	m.wg.Wait()
	m.opener.reserve.close()
	err := m.closeLogs()
	for _, in := range m.Instances() {
		if in.Kind == KindTest {
			err = errors.Join(err, in.close())
		}
	}
	for _, p := range m.productions() {
		err = errors.Join(err, p.close())
	}
	return err
}
