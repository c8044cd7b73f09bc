package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// Host runs the source role: the protection groups of one host. Its methods
// may be called concurrently.
type Host struct {
	cfg     Config
	members sync.Map // by the name of a node, when the secondary last confirmed that it belongs to it

	mu      sync.Mutex
	slots   []*slot         // never changed in place
	running context.Context // of Run; nil before it

	leftovers map[redoubt.GroupID]error // guarded by mu and never changed in place; see leftover.go
}

// Open opens every configured group and begins to serve its disks. Shipping
// begins with Run. On an error nothing stays open; with Config.KeepTrying a group
// that cannot be opened is none.
func Open(cfg Config) (*Host, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if err := os.MkdirAll(cfg.RunDir, 0o700); err != nil {
		return nil, err
	}
	cfg.room, cfg.verifying = &copyRoom{}, newVerifyLimits()
	cfg.monitor = &blockdev.Monitor{}
	cfg.naming, cfg.reserving = &sync.Mutex{}, &sync.Mutex{}
	cfg.complaints = &complaint.Causes{}
	cfg.starting = cfg.KeepTrying
	h := &Host{cfg: cfg}
	var open errgroup.Group
	open.SetLimit(openAtOnce)
	for _, gc := range cfg.Groups {
		s := &slot{name: gc.Name, cfg: gc}
		h.slots = append(h.slots, s)
		open.Go(func() error { return s.open(&h.cfg) })
	}
	if err := open.Wait(); err != nil && !cfg.KeepTrying {
		return nil, errors.Join(err, h.Close())
	}
	h.cfg.starting = false
	h.findLeftovers()
	return h, nil
}

// openAtOnce is how many groups are opened at the same time: most of it is
// waiting for syncs.
const openAtOnce = 16

// Run ships, copies and follows the catalog for all groups until ctx is done. A
// group that could not be opened joins them when it can be.
func (h *Host) Run(ctx context.Context) {
	h.mu.Lock()
	h.running = ctx
	for _, s := range h.slots {
		h.start(s)
	}
	h.mu.Unlock()
	<-ctx.Done()
	for _, s := range h.all() {
		s.stop()
	}
}

// start runs a slot if the host runs. The caller holds h.mu.
func (h *Host) start(s *slot) {
	s.stop = func() {}
	if h.running == nil || h.running.Err() != nil {
		return
	}
	ctx, wg, stop := newTasks(h.running)
	wg.Go(func() { s.run(ctx, &h.cfg) })
	s.stop = stop
}

func (h *Host) all() []*slot {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.slots
}

func (h *Host) slot(id redoubt.GroupID) (*slot, error) {
	for _, s := range h.all() {
		if s.name == id {
			return s, nil
		}
	}
	return nil, &redoubt.Error{Op: "find group", Object: string(id), Err: redoubt.ErrNotFound, Hint: "run `redoubt group list` to see this host's groups"}
}

// Group returns the group with the given name. The error wraps
// redoubt.ErrUnavailable if it could not be opened yet.
func (h *Host) Group(id redoubt.GroupID) (*Group, error) {
	s, err := h.slot(id)
	if err != nil {
		return nil, err
	}
	if f := s.failure(); f != nil {
		return nil, f.refusal()
	}
	return s.opened(), nil
}

// Reconfigure is Group.Reconfigure for the group that cfg names. One that is not open
// is tried with cfg from now on.
func (h *Host) Reconfigure(cfg GroupConfig) error {
	s, err := h.slot(cfg.Name)
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.cfg = cfg
	g := s.group
	s.mu.Unlock()
	if g != nil {
		g.Reconfigure(cfg)
	}
	return nil
}

// Groups returns the groups that are open, in the order of the configuration.
func (h *Host) Groups() (out []*Group) {
	for _, s := range h.all() {
		if g := s.opened(); g != nil {
			out = append(out, g)
		}
	}
	return out
}

// Close applies what is journaled, syncs the disks and closes everything. Run
// must have returned.
func (h *Host) Close() error {
	var err error
	for _, g := range h.Groups() {
		err = errors.Join(err, g.close())
	}
	return err
}

// reopenAfter is the pause before a group that could not be opened is tried again.
const reopenAfter = 3 * time.Second

// slot is a configured group, open or not.
type slot struct {
	name redoubt.GroupID
	stop func() // ends run, and waits for that; set by Host.start

	mu    sync.Mutex
	cfg   GroupConfig
	group *Group // nil: it could not be opened yet
	err   error  // why
	since time.Time
}

// Failure is a group of the configuration that is not served: it could not be
// opened, and is tried again by itself.
type Failure struct {
	ID    redoubt.GroupID
	Disks []DiskConfig
	Err   error     // of the last attempt
	Since time.Time // of the first one
}

// open tries to open the group, and remembers how it went.
func (s *slot) open(host *Config) error {
	s.mu.Lock()
	cfg := s.cfg
	s.mu.Unlock()
	g, err := openGroup(host, cfg)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		g.Reconfigure(s.cfg) // with what was left out or put off, or has come meanwhile
		s.group, s.err = g, nil
		return nil
	}
	if s.err == nil {
		s.since = host.Now()
	}
	if isNew := s.err == nil || s.err.Error() != err.Error(); host.KeepTrying && isNew && !errors.Is(err, errStarting) {
		host.Logger.Error("cannot open the group, so its disks are not served; will retry", "group", string(s.name), "err", err, "hint", redoubt.Hint(err), "again_every", reopenAfter)
	}
	s.err = err
	return err
}

func (s *slot) opened() *Group {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.group
}

// run opens the group, however often that takes, and runs it until ctx is done.
func (s *slot) run(ctx context.Context, host *Config) {
	if f := s.failure(); f != nil && errors.Is(f.Err, errStarting) {
		_ = s.open(host) // it logs a failure
	}
	for s.opened() == nil {
		if uptime.Sleep(ctx, reopenAfter) != nil {
			return
		}
		if s.open(host) == nil {
			host.Logger.Info("opened the group; its disks are now served", "group", string(s.name))
		}
	}
	s.opened().run(ctx)
}

// failure returns nil if the group is open.
func (s *slot) failure() *Failure {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.group != nil || s.err == nil {
		return nil
	}
	return &Failure{ID: s.name, Disks: s.cfg.Disks, Err: s.err, Since: s.since}
}

// refusal is what those get who ask for the group.
func (f *Failure) refusal() error {
	return &redoubt.Error{Op: "use group", Object: string(f.ID), Hint: redoubt.Hint(f.Err), Err: fmt.Errorf("the group could not be opened: %v: %w", f.Err, redoubt.ErrUnavailable)}
}

// Failures returns the groups that are not served. There are none without
// Config.KeepTrying.
func (h *Host) Failures() (out []Failure) {
	for _, s := range h.all() {
		if f := s.failure(); f != nil {
			out = append(out, *f)
		}
	}
	return out
}
