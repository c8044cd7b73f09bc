package source

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/journal"
)

// tuner changes the settings of a group that runs. It closes no disk and begins no mode
// again, so clients, failovers and freezes do not notice it. What would cost the clients
// their disks is put off, also across a restart, and tried again.
type tuner struct {
	*Group
	postponed bell.Bell // rung whenever a change leaves something to retry

	portAtStart string // see GroupConfig.unrestrictedPort; set by begin

	mu        sync.Mutex // held over a change; taken before step
	wanted    GroupConfig
	unapplied []Unapplied
	kept      kept // as the journal has it
}

// Unapplied is a setting that is not as it was asked for.
type Unapplied struct {
	Key     string // of the configuration, such as journal.max
	InForce string // as the configuration would say it
	Err     error  // why
}

// kept are the values that stay in force in place of those that were put off.
type kept struct {
	JournalMax int64         `json:"journal_max,omitempty"`
	Track      bool          `json:"track,omitempty"`
	K          int           `json:"k,omitempty"`
	M          int           `json:"m,omitempty"`
	OldLease   bool          `json:"old_lease,omitempty"` // Lease is said, also if it is 0
	Lease      time.Duration `json:"lease,omitempty"`
	Clients    string        `json:"clients,omitempty"` // with commas between them
}

const keptKey = "kept"

// Reconfigure puts cfg in force as far as that can be done now; Unapplied tells the rest,
// which is tried again while the group runs. The name and the disks stay.
func (g *Group) Reconfigure(cfg GroupConfig) {
	t := g.tuner
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wanted = cfg
	t.tune()
}

// Try returns what Reconfigure would put off at present. It changes nothing.
func (g *Group) Try(cfg GroupConfig) []Unapplied {
	g.tuner.mu.Lock()
	defer g.tuner.mu.Unlock()
	c := g.tuner.plan(cfg)
	c.setPort(g.exports.tryTCP)
	return c.unapplied
}

// Unapplied returns the settings that are not as they were asked for. Do not change them.
func (g *Group) Unapplied() []Unapplied {
	g.tuner.mu.Lock()
	defer g.tuner.mu.Unlock()
	return g.tuner.unapplied
}

// begin takes out of the configuration of a group that is being opened what must not
// keep it from being served. Reconfigure follows when it is open.
func (t *tuner) begin() error {
	_, b, err := journal.ReadState(t.journalDir(), keptKey)
	if err == nil && b != nil {
		err = json.Unmarshal(b, &t.kept)
	}
	if err != nil && !errors.Is(err, redoubt.ErrNotFound) {
		return err
	}
	cfg, k := &t.cfg, t.kept
	cfg.Track = cfg.Track || k.Track
	if k.JournalMax != 0 {
		cfg.JournalMax = k.JournalMax
	}
	if k.K != 0 {
		cfg.K, cfg.M = k.K, k.M
	}
	if k.OldLease {
		cfg.Lease = k.Lease
	}
	if k.Clients != "" && cfg.lacksClients() {
		cfg.Clients = strings.Split(k.Clients, ",")
	}
	t.portAtStart = cfg.unrestrictedPort()
	if cfg.Lenient {
		cfg.Listen, cfg.Clients = "", nil
	}
	return nil
}

// retry tries again what was put off, until ctx is done.
func (t *tuner) retry(ctx context.Context) {
	for t.postponed.Wait(ctx, nil) && uptime.Sleep(ctx, reopenAfter) == nil {
		t.mu.Lock()
		if len(t.unapplied) > 0 {
			t.tune()
		}
		t.mu.Unlock()
	}
}

// plan finds out how much of cfg the group can take. The caller holds t.mu.
func (t *tuner) plan(cfg GroupConfig) *change {
	c := &change{Group: t.Group, now: t.settings().GroupConfig, next: cfg}
	c.next.Name, c.next.Disks = c.now.Name, c.now.Disks
	if cfg.captured() != t.cfg.captured() { // a group keeps its kind
		c.next.CaptureEvery = c.now.CaptureEvery
	}
	c.checkLayout()
	c.checkRoom()
	c.checkRedundancy()
	c.checkLease()
	c.checkScripts()
	c.checkClients(t.kept.Clients)
	return c
}

// tune does Reconfigure. The caller holds t.mu.
func (t *tuner) tune() {
	c := t.plan(t.wanted)
	c.setHooks()
	if err := c.setPort(t.exports.moveTCP); err != nil {
		t.complain("cannot serve the disks at the address in nbd.listen", "err", err, "hint", redoubt.Hint(err))
	}
	t.journal.SetMaxBytes(c.next.JournalMax)
	t.disks.SetLimits(c.next.MemoryLimit, c.next.fullWait())
	t.exports.server.SetReadMemory(c.next.ReadMemory)
	if c.next.Lease != c.now.Lease {
		t.authority.step.Lock()
		defer t.authority.step.Unlock()
		t.lease.resize(c.now.Lease, c.next.Lease)
	}
	t.enforce(c.next)
	t.exports.reviewOpenPort(t.wanted.unrestrictedPort())
	if t.unapplied = c.unapplied; len(t.unapplied) > 0 {
		t.postponed.Ring()
	}
	if c.kept == t.kept {
		return
	}
	if err := t.putState(keptKey, c.kept); err != nil {
		t.complain("cannot record which changes of settings were postponed, so redoubtd may apply them at its next start", "err", err)
		return
	}
	t.kept = c.kept
}

// change is the way from one configuration to the next. Each step puts back in next
// what must stay as it is now.
type change struct {
	*Group
	now, next GroupConfig
	unapplied []Unapplied
	kept      kept
}

func (c *change) putOff(key string, inForce any, why error) {
	c.unapplied = append(c.unapplied, Unapplied{key, fmt.Sprint(inForce), why})
}

// obstacle is an error that wraps redoubt.ErrState.
func obstacle(format string, args ...any) error {
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), redoubt.ErrState)
}

func (c *change) checkLayout() {
	fixed := obstacle("this setting cannot be changed after the journal is created")
	if c.next.JournalDir != c.now.JournalDir {
		c.next.JournalDir = c.now.JournalDir
		c.putOff("journal.dir", c.journalDir(), fixed)
	}
	const page = 4096 // the journal rounds up to it
	if has, want := c.journal.Stats().SegmentSize, c.next.SegmentSize; want != 0 && (has < want || has >= want+page) {
		c.putOff("journal.segment", has, fixed)
	}
}

// checkRoom sees to it that no change fills the journal, or its file system.
func (c *change) checkRoom() {
	st, want := c.journal.Stats(), c.next.JournalMax
	var err error
	switch {
	case want == 0 || want == st.MaxBytes:
	case want > st.MaxBytes:
		if c.now.Preallocate && c.next.Preallocate {
			err = roomFor(c.journalDir(), want)
		}
	case want < 4*st.SegmentSize:
		err = obstacle("the journal must be large enough for four segments of %d MiB", st.SegmentSize>>20)
	case st.UsedBytes+wantedRoom(st, want) > want:
		err = obstacle("the journal currently holds %d MiB, and would be full at the new size", st.UsedBytes>>20)
	}
	if err != nil {
		c.next.JournalMax, c.kept.JournalMax = st.MaxBytes, st.MaxBytes
		c.putOff("journal.max", st.MaxBytes, err)
	}
	if c.next.Preallocate && !c.now.Preallocate {
		if err := roomFor(c.journalDir(), c.next.JournalMax); err != nil {
			c.next.Preallocate = false
			c.putOff("journal.preallocate", false, err)
		}
	}
	endsTracking := c.now.Track && !c.next.Track
	if _, gap := c.journal.Gap(); gap && endsTracking && !c.safeAtRelay() {
		c.next.Track, c.kept.Track = true, true
		c.putOff("journal.on_full", "track", obstacle("the journal has overflowed, so with the new setting writes would fail until the secondary site has caught up"))
	}
}

// safeAtRelay reports whether relays hold all that was given up, and go on to make room.
func (c *change) safeAtRelay() bool {
	_, gap := c.custody.Gap()
	return !gap && c.next.Relay.Safe
}

// roomFor returns nil if the file system has room for the journal in dir to take size bytes.
func roomFor(dir string, size int64) error {
	entries, _ := os.ReadDir(dir) // none: it is not made yet
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			size -= info.Size()
		}
	}
	var on unix.Statfs_t
	for unix.Statfs(dir, &on) != nil && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	if free := int64(on.Bavail) * int64(on.Bsize); size > free-free/10 {
		return obstacle("preallocation needs %d MiB more, and the file system of %s has only %d MiB free", size>>20, dir, free>>20)
	}
	return nil
}

func (c *change) checkRedundancy() {
	neverConnected := c.shipped() == 0 && c.contact.heard().welcome == nil
	if neverConnected || c.next.K == c.now.K && c.next.M == c.now.M {
		return
	}
	fixed := obstacle("redundancy cannot be changed after the group has first connected to the secondary site")
	if c.next.K != c.now.K {
		c.putOff("redundancy.data", c.now.K, fixed)
	}
	if c.next.M != c.now.M {
		c.putOff("redundancy.parity", c.now.M, fixed)
	}
	c.next.K, c.next.M, c.kept.K, c.kept.M = c.now.K, c.now.M, c.now.K, c.now.M
}

// checkLease begins or shortens a lease only while there is a secondary to renew it.
func (c *change) checkLease() {
	stricter := c.next.Lease != 0 && (c.now.Lease == 0 || c.next.Lease < c.now.Lease)
	if !stricter || c.inContact() {
		return
	}
	c.next.Lease, c.kept.Lease, c.kept.OldLease = c.now.Lease, c.now.Lease, true
	c.putOff("lease", c.now.Lease, obstacle("the secondary site is not responding, so the new lease (the time limit for writing without contact with that site) would expire and make the disks read-only"))
}

// inContact reports whether the secondary answers at present.
func (g *Group) inContact() bool {
	if s := g.contact.sending(); s != nil {
		return s.Status().Connected
	}
	return g.reverse.Load() != nil || g.host.Now().Sub(g.contact.heard().at) < probeTimeout
}

func (c *change) checkScripts() {
	now, next := c.now.Hooks, &c.next.Hooks
	// After a crash the scripts that have frozen are looked for in the configured folder.
	if _, frozen := c.bookmarks.freezer.Frozen(); frozen && next.Scripts != now.Scripts {
		next.Scripts = now.Scripts
		c.putOff("hooks.scripts", now.Scripts, obstacle("the group's file systems or applications are frozen right now"))
	}
}

func (c *change) setHooks() {
	if err := c.bookmarks.freezer.SetOptions(c.bookmarks.hooks(&c.next)); err != nil {
		c.next.Hooks = c.now.Hooks
		c.putOff("hooks.time", c.now.Hooks.Time, err)
	}
}

func (c *GroupConfig) lacksClients() bool { return c.Listen != "" && len(c.Clients) == 0 && !c.Plain }

// checkClients keeps the clients of a port when nobody names any now, as after the end of a
// policy: they would lose their disks, or on the loopback they would be served without TLS.
func (c *change) checkClients(kept string) {
	if had := cmp.Or(strings.Join(c.now.Clients, ","), kept); had != "" && c.next.lacksClients() {
		c.next.Clients, c.kept.Clients = strings.Split(had, ","), had
		c.putOff("nbd.clients", had, obstacle("the NBD port would be left without TLS; set nbd.listen to an empty value to close the port, or set nbd.clients to an empty value to serve it without TLS"))
	}
}

func (c *change) setPort(move func(from, to *GroupConfig) error) error {
	moves, secures := c.next.Listen != c.now.Listen, (len(c.next.Clients) > 0) != (len(c.now.Clients) > 0)
	if !moves && !secures {
		return nil
	}
	err := move(&c.now, &c.next)
	if err != nil && moves {
		c.next.Listen = c.now.Listen
		c.putOff("nbd.listen", c.now.Listen, err)
	}
	if err != nil && secures {
		c.next.Clients = c.now.Clients
		c.putOff("nbd.clients", strings.Join(c.now.Clients, ","), err)
	}
	return err
}
