package alert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

const (
	methodSettings = "alert.settings"
	probeInterval  = 2 * time.Second
	// While the site responds, a host asks three times in the hold time, but at least this often.
	// A node may serve a thousand hosts, and must stay idle.
	maxProbePause = 10 * time.Second
	// refusedInterval applies while the site refuses this host.
	refusedInterval = time.Minute
	// settingsTimeout is how long a node waits for an up-to-date catalog before it answers without.
	settingsTimeout = time.Second
	// statusInterval is how often a watchdog that has an incident looks for further problems.
	statusInterval = 6 * time.Second
	watchdogKey    = "self"
)

// Options are what the site's alerts and the watchdogs need from their daemon.
type Options struct {
	Transport *Transport
	Logger    *slog.Logger
	Record    func(events.Event)
	FS        vfs.FS
	Dir       string // the daemon's data_dir
	KeyDir    string // the daemon's identity directory, which gets the key of the watchdogs' files
	// HealthRounds counts this node's successful evaluations of the site's health. Only heartbeats need it.
	HealthRounds func() uint64
	// Status describes this daemon without asking another.
	Status func(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error)
}

// A Watchdog alerts about the one problem that keeps the site from alerting, as this daemon sees it.
// While that lasts, it also announces the daemon's other Critical reasons.
type Watchdog struct {
	o      Options
	object string
	store  *fileStore
	probe  func(context.Context, settingsQuestion) probeResult

	others atomic.Pointer[otherProblems] // nil until they have been read during this incident
}

// otherProblems are the daemon's Critical reasons, apart from the watchdog's own.
type otherProblems struct {
	reasons []events.Reason
	since   map[string]time.Time // by code
}

type probeResult struct {
	answer  settingsAnswer
	problem *problem      // nil if it is not known yet whether there is one
	pause   time.Duration // until the next probe, if that is not probeInterval
}

type settingsQuestion struct {
	Have string `json:"have,omitempty"` // the edition of the last answer
}

// settingsAnswer is empty if the settings have not changed, or if the node cannot be sure of them.
type settingsAnswer struct {
	Edition  string    `json:"edition,omitempty"`
	Settings *settings `json:"settings,omitempty"`
}

func newWatchdog(o Options, role string) *Watchdog {
	path := filepath.Join(o.Dir, "alerts-"+role)
	store, err := openFileStore(o.FS, path, filepath.Join(o.KeyDir, "alerts-"+role+".key"), o.Logger)
	if err != nil {
		o.Logger.Error("cannot read the saved alert channels; this daemon cannot alert by itself until it has fetched them from the site", "file", path, "err", err)
	}
	return &Watchdog{o: o, object: role + "/" + o.Transport.Sender, store: store}
}

// WatchQuorum returns the watchdog of a node, which alerts while the node has no quorum. It has its
// own copy of the channels, because a node that restarts without a quorum has an outdated catalog.
func WatchQuorum(o Options, node *cluster.Node) *Watchdog {
	w := newWatchdog(o, "node")
	o.Transport.spare.Store(w.Catalog())
	w.probe = func(ctx context.Context, q settingsQuestion) probeResult {
		if _, ok := node.Leader(); ok {
			return probeResult{answer: currentSettings(ctx, node, o.Transport.Keys, q, func(*channel) bool { return true }), problem: &problem{}}
		}
		quorum := node.Quorum()
		if !quorum.Lost {
			return probeResult{}
		}
		detail := ""
		if len(quorum.Silent) > 0 {
			detail = " (no response from " + strings.Trim(fmt.Sprint(quorum.Silent), "[]") + ")"
		}
		return probeResult{problem: new(problemOf([]events.Reason{health.QuorumUnreachable.New(detail)}))}
	}
	return w
}

// WatchSite returns the watchdog of a protected host, which alerts while no node responds to call.
// A node that responds but has no quorum alerts by itself.
func WatchSite(o Options, call rpc.CallFunc) *Watchdog {
	w := newWatchdog(o, "host")
	w.probe = func(ctx context.Context, q settingsQuestion) (r probeResult) {
		err := call(ctx, methodSettings, q, &r.answer)
		switch {
		case err == nil:
			s := r.answer.Settings
			if s == nil {
				s, _ = loadSettings(w.Catalog()) // The store has only documents that can be decoded.
			}
			r.problem, r.pause = &problem{}, min(s.Hold/3, maxProbePause)
		default:
			r.problem = new(problemOf([]events.Reason{health.SiteUnreachable.New(errtext.Describe(err))}))
			if errors.Is(err, redoubt.ErrDenied) {
				r.pause = refusedInterval
			}
		}
		return r
	}
	return w
}

func critical(code, text, hint string) *problem {
	return &problem{Level: admin.HealthCritical, Codes: []string{code}, Critical: []string{code}, Text: oneLine(text, maxText), Hint: hint}
}

// ServeHosts gives each protected host the channels that are shared with it.
func ServeHosts(hosts *rpc.Server, node *cluster.Node, keys Keys) {
	rpc.HandleJSON(hosts, methodSettings, func(ctx context.Context, peer pki.Identity, q settingsQuestion) (settingsAnswer, error) {
		if peer.Role != pki.RoleSource && peer.Role != pki.RoleTarget {
			return settingsAnswer{}, &redoubt.Error{Op: "send alert channels to", Object: peer.String(), Err: redoubt.ErrDenied, Hint: "only protected hosts may make this call"}
		}
		return currentSettings(ctx, node, keys, q, func(ch *channel) bool { return ch.sharedWith(peer.Name) }), nil
	})
}

// currentSettings returns the settings, with the wanted channels and their secrets, if they differ from those of q.
func currentSettings(ctx context.Context, node *cluster.Node, keys Keys, q settingsQuestion, wanted func(*channel) bool) settingsAnswer {
	c := node.Catalog()
	edition := func() string { return fmt.Sprint(c.Cluster(), "/", c.Document(settingsTable.Kind, single).Version) }
	if _, ok := node.Leader(); !ok || edition() == q.Have {
		return settingsAnswer{}
	}
	ctx, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	if node.Barrier(ctx) != nil {
		return settingsAnswer{}
	}
	a := settingsAnswer{Edition: edition()} // Read first: if the settings change meanwhile, they are sent again.
	s, err := loadSettings(c)
	if err != nil {
		return settingsAnswer{}
	}
	s.Channels, a.Settings = slices.DeleteFunc(s.Channels, func(ch channel) bool { return !wanted(&ch) }), s
	if s.open(keys) != nil { // Health reports a node without keys, and the daemon keeps the channels that it has.
		return settingsAnswer{}
	}
	return a
}

// Catalog returns the watchdog's documents, for a View.
func (w *Watchdog) Catalog() *catalog.Catalog { return w.store.Catalog() }

// Run probes and alerts until ctx is done.
func (w *Watchdog) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() {
		(&sender{o: w.o, store: w.store, active: func() bool { return true }}).run(ctx)
	})
	running.Go(func() { w.watchStatus(ctx) })
	var q settingsQuestion
	var result probeResult
	var nextProbe time.Time
	starting, quiet := true, false
	for range uptime.NowAndAligned(ctx, probeInterval) {
		if !time.Now().Before(nextProbe) {
			result = w.probe(ctx, q)
			nextProbe = time.Now().Add(result.pause)
		}
		if a := result.answer; a.Settings != nil && a.Edition != q.Have {
			if err := w.adopt(ctx, a.Settings); err != nil {
				w.o.Logger.Error("cannot store the site's alert channels", "err", err)
			}
			q.Have = a.Edition
		}
		if ctx.Err() != nil || result.problem == nil {
			continue
		}
		if quiet && result.problem.Level == "" && !w.store.unsaved.Load() {
			continue // There is nothing new to record.
		}
		err := w.store.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
			t, err := loadTracker(c, time.Now())
			if err != nil || len(t.settings.Channels) == 0 {
				quiet = err == nil
				return nil, err
			}
			w.observe(t, *result.problem, starting)
			docs, err := t.finish()
			quiet = len(t.incidents) == 0
			return docs, err
		})
		if starting = false; err != nil {
			w.o.Logger.Error("cannot update this daemon's own alerts", "err", err)
		}
	}
}

func (w *Watchdog) observe(t *tracker, p problem, starting bool) {
	in, at := t.incidents[watchdogKey], t.now
	switch {
	case in != nil && in.Announced == "" && starting: // Nothing is known about the time while the daemon was stopped.
		delete(t.incidents, watchdogKey)
	case in != nil && p.Level != "":
		others := w.others.Load()
		if others != nil && in.Announced != "" {
			p = problemOf(slices.Concat(p.reasons, others.reasons))
			for _, code := range in.newCodes(p) { // Their hold time has run alongside that of the first message.
				if since, ok := others.since[code]; ok && since.Before(at) {
					at = since
				}
			}
		}
		if others == nil || slices.Equal(p.Codes, in.Problem.Codes) { // The text varies between probes, and each change would be written to disk.
			p = in.Problem
		}
	}
	t.observe(subject{key: watchdogKey, object: w.object}, at, p)
	if in != nil && p.Level == "" { // The watchdog knows nothing about the rest of the daemon's health.
		in.EndText = "it can reach the secondary site's nodes again, and the site reports any problem that remains"
	}
}

// watchStatus reads the daemon's other problems while the watchdog's own lasts. It has
// its own goroutine, because a failing disk can block the status.
func (w *Watchdog) watchStatus(ctx context.Context) {
	for uptime.Sleep(ctx, uptime.UntilTick(statusInterval)) == nil {
		if in, _ := incidentTable.Get(w.Catalog(), watchdogKey); in == nil || !in.Ended.IsZero() {
			w.others.Store(nil)
		} else if status, err := w.o.Status(ctx, &adminv1.GetStatusRequest{}); err == nil {
			last := cmp.Or(w.others.Load(), &otherProblems{})
			next := &otherProblems{otherCriticalReasons(status), map[string]time.Time{}}
			for _, r := range next.reasons {
				next.since[r.Code] = cmp.Or(last.since[r.Code], time.Now().UTC())
			}
			w.others.Store(next)
		}
	}
}

// otherCriticalReasons returns one reason for each Critical code, except those about lost contact.
// A daemon that may itself be cut off must not call another lost, and advise a failover.
func otherCriticalReasons(status *adminv1.GetStatusResponse) (out []events.Reason) {
	skip := []string{health.SiteUnreachable.Code, health.NoQuorum.Code, health.HostLost.Code, health.WriterDown.Code}
	add := func(prefix string, h *adminv1.Health) {
		for _, r := range h.GetReasons() {
			if r.Level == admin.HealthCritical && !slices.Contains(skip, r.Code) {
				skip, out = append(skip, r.Code), append(out, events.Reason{Level: r.Level, Code: r.Code, Text: prefix + r.Text, Hint: r.Hint})
			}
		}
	}
	add("", status.GetNode().GetHealth())
	for _, g := range status.GetGroups() {
		add("group "+g.Id+": ", g.Health)
	}
	return out
}

// adopt stores the site's settings. A daemon that has never had a channel writes no file.
func (w *Watchdog) adopt(ctx context.Context, s *settings) error {
	return w.store.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		if len(s.Channels) == 0 && c.DocumentRevision() == 0 {
			return nil, nil
		}
		return s.save(c)
	})
}
