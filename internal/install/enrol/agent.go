package enrol

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// Agent keeps a daemon's credentials as the site wants them.
type Agent struct {
	Credentials *pki.Credentials
	Targets     []string   // addresses of nodes, beside those that the site tells
	Registrar   *Registrar // of this node; nil at a source
	Direct      netmux.Way // to Targets and registrars; nil means netmux.Direct
	Logger      *slog.Logger
	Route       Route       // in place of Targets, if the site may be behind relays
	NoRenewal   func() bool // true in a rescue system and in the copy of a server; may be nil

	// These wake listen and keepRenewed when the agent has changed the credentials. Run makes them.
	relisten, recheck bell.Bell
}

// hostPace is how often an agent without a Registrar checks for changes that it did not make itself.
const hostPace = time.Second

// await waits for a ring of b or for the next periodic check. It reports false if ctx is done.
func (a *Agent) await(ctx context.Context, b bell.Bell) bool {
	interval := hostPace
	if a.Registrar != nil {
		interval = pace
	}
	return b.Wait(ctx, time.After(uptime.UntilTick(interval)))
}

// Route leads to the site.
type Route interface {
	Nodes() []string
	Dial(ctx context.Context, node, proto string) (net.Conn, error)
	Registrars() []string // ports that take netmux.ProtoJoin
	// Barred reports whether certificates are what keeps Dial from the site: a relay may have a new
	// key, of which only the Registrars can tell then.
	Barred() bool
}

// direct is the Route of an Agent that has no other.
type direct struct{ *Agent }

// Nodes implements Route.
func (d direct) Nodes() []string { return Nodes(d.Credentials, d.Targets) }

// Registrars implements Route.
func (d direct) Registrars() []string { return d.Nodes() }

// Barred implements Route.
func (direct) Barred() bool { return false }

// Dial implements Route.
func (d direct) Dial(ctx context.Context, node, proto string) (net.Conn, error) {
	return d.ways().Dial(ctx, node, proto, d.Credentials, pki.RoleTarget)
}

func (a *Agent) ways() netmux.Ways {
	if a.Direct == nil {
		return nil
	}
	return netmux.Ways{a.Direct}
}

func (a *Agent) route() Route {
	if a.Route == nil {
		return direct{a}
	}
	return a.Route
}

// Nodes returns where the site is: at the addresses that were configured, and at those that it has told.
func Nodes(cred *pki.Credentials, configured []string) []string {
	out := slices.Clone(configured)
	for _, addr := range cred.Trust().Nodes {
		if !slices.Contains(out, addr) {
			out = append(out, addr)
		}
	}
	return out
}

// Run works until ctx is done.
func (a *Agent) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	if err := a.Credentials.Trust().Lost; err != nil {
		a.Logger.Error("the list of revoked certificates cannot be read; only secondary nodes may connect until it is restored", "err", err, "hint", redoubt.Hint(err))
	}
	a.relisten, a.recheck = bell.New(), bell.New()
	wg.Go(func() { a.keepRenewed(ctx) })
	for ctx.Err() == nil {
		a.listen(ctx)
	}
}

// listen waits at all nodes for a newer trust, and installs it. It also returns when the
// certificate or the nodes are others, and hourly: new connections show both sides each other's newest.
func (a *Agent) listen(ctx context.Context) {
	cred := a.Credentials
	serial, cert := cred.Trust().Serial, cred.Certificate().Leaf
	pool := rpc.NewPool(func(ctx context.Context, addr string) (net.Conn, error) {
		return a.route().Dial(ctx, addr, netmux.ProtoSite)
	})
	defer pool.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	nodes := a.route().Nodes()
	for _, addr := range nodes {
		wg.Go(func() { a.listenTo(ctx, pool, addr, serial) })
	}
	for a.await(ctx, a.relisten) && serial == cred.Trust().Serial && cert == cred.Certificate().Leaf && slices.Equal(nodes, a.route().Nodes()) {
		if a.Registrar != nil {
			a.learn(a.Registrar.view().trust)
		}
	}
}

func (a *Agent) listenTo(ctx context.Context, pool *rpc.Pool, addr string, serial uint64) {
	node := rpc.Any{Pool: pool, Addrs: func() []string { return []string{addr} }, Patience: time.Hour}
	for pause := time.Duration(0); sleep(ctx, pause); {
		var t pki.Trust
		switch err := node.Call(ctx, methodTrust, serial, &t); {
		case err == nil:
			a.learn(t)
			return
		case errors.Is(err, redoubt.ErrDenied), errors.Is(err, pki.ErrNoProtocol):
			pause = min(2*pause+pace, time.Minute)
		default:
			pause = time.Second
		}
	}
}

// learn puts revocations into force. If the folder does not take them, keepRenewed tries
// again, and says so.
func (a *Agent) learn(t pki.Trust) {
	if t.Serial <= a.Credentials.Trust().Serial {
		return
	}
	_ = a.Credentials.Install(t, nil)
	if a.Credentials.Trust().Serial >= t.Serial { // otherwise listen would be woken in a loop
		a.relisten.Ring()
		a.recheck.Ring()
	}
}

// keepRenewed calls refresh whenever the trust has changed or the certificate is due, until it succeeds.
func (a *Agent) keepRenewed(ctx context.Context) {
	cred := a.Credentials
	var done uint64    // the serial at which all was well
	var next time.Time // when to look again without news, by the certificates' clock
	said := ""
	retry := backoff.Delay{Min: 2 * pace, Max: patience}
	for pause := pace; sleep(ctx, pause); {
		t := cred.Trust()
		var early time.Duration
		if a.route().Barred() {
			early = time.Hour - patience
		}
		if left := next.Sub(cred.Now().Round(0)); t.Serial == 0 && t.Lost == nil || t.Serial == done && left > early && left <= time.Hour {
			a.await(ctx, a.recheck)
			pause = 0
			continue
		}
		// The hour counts from here: refresh may have judged by a clock that has jumped since.
		before, began := cred.Certificate().Leaf, cred.Now()
		err := a.refresh(ctx)
		if now := cred.Certificate().Leaf; !now.Equal(before) {
			a.Logger.Info("certificate renewed", "expires", now.NotAfter)
			a.relisten.Ring()
		}
		if err == nil {
			done, next, pause, said = t.Serial, began.Add(time.Hour), pace, ""
			retry.Reset()
			continue
		}
		// Not at once: at a start the cluster is not there yet.
		if pause = retry.Next(); pause == patience && err.Error() != said && ctx.Err() == nil {
			said = err.Error()
			a.Logger.Warn("cannot update this host's certificates; will retry", "err", err, "hint", redoubt.Hint(err))
		}
	}
}

// refresh stores the trust, and renews the certificate if the site issues any.
func (a *Agent) refresh(ctx context.Context) error {
	cred, r := a.Credentials, a.Registrar
	t := cred.Trust()
	if err := cred.Install(t, nil); err != nil || len(t.Authorities) == 0 && t.Lost == nil {
		return err
	}
	if a.NoRenewal != nil && a.NoRenewal() {
		return nil
	}
	if r != nil {
		own := cred.Certificate().Leaf
		if cert, _ := r.issueIfDue(own, cred.Identity(), hostsOf(own), t); cert != nil { // else another node may
			if err := cred.Install(t, cert); err != nil {
				return err
			}
		}
		here, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		if renewAt(here, cred, r.apply) == nil {
			return nil
		}
	}
	return renewBy(ctx, a.ways(), cred, a.route().Registrars(), "")
}
