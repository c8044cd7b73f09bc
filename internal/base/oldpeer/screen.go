package oldpeer

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/version"
)

const (
	probeTimeout = 10 * time.Second
	// probeWait is how long after its start connections wait for a probe. It is well within the peer's timeout.
	probeWait = 2 * time.Second
	// memory is how long a peer without connections is remembered, and so how long a refusal is listed.
	memory = 3 * time.Minute
)

// Screen decides which daemons are recent enough. It is safe for concurrent use.
type Screen struct {
	cred   *pki.Credentials
	routes func(peer pki.Identity, remote net.Addr) []Route
	log    *slog.Logger
	oldest version.Release

	ctx      context.Context
	cancel   context.CancelFunc
	probes   sync.WaitGroup
	refusals complaint.Causes

	mu    sync.Mutex
	peers map[peerKey]*peerState
}

type peerKey struct {
	pki.Identity
	key pki.Fingerprint
}

// peerState is guarded by Screen.mu.
type peerState struct {
	// contacts are the open connections. The value is false while one waits for the probe.
	contacts map[*pki.Contact]bool
	seen     time.Time // when a connection last opened or closed
	refused  *Peer     // nil unless its last connection was refused

	verdict verdict
	remote  net.Addr
	redial  Route // of the last connection that this daemon opened

	stopProbing context.CancelFunc // nil unless probeUntilKnown runs
	probed      chan struct{}      // closed after that run's first probe, or after probeWait
}

// NewScreen returns a Screen that must be closed. routes returns the ways to the port of a peer
// that has connected from remote, if any are known.
func NewScreen(cred *pki.Credentials, routes func(peer pki.Identity, remote net.Addr) []Route, log *slog.Logger) *Screen {
	s := &Screen{cred: cred, routes: routes, log: log, oldest: version.OldestPeer(), peers: map[peerKey]*peerState{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Close ends the probes.
func (s *Screen) Close() error {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.probes.Wait()
	return nil
}

// Admit is a pki.Screen.
func (s *Screen) Admit(ctx context.Context, c pki.Contact) (release func(), err error) {
	if !slices.Contains(pki.DaemonRoles(), c.Peer.Role) {
		return func() {}, nil
	}
	p, probed := s.register(&c)
	release = func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(p.contacts, &c)
		p.seen = time.Now()
	}
	if probed != nil {
		select {
		case <-probed:
		case <-ctx.Done():
			release()
			return nil, ctx.Err()
		}
	}
	if refused := s.decide(p, &c); refused != nil {
		return nil, s.report(*refused)
	}
	return release, nil
}

// register records a connection and starts a probe if one is needed. Unless probed is nil, the
// connection should wait for it.
func (s *Screen) register(c *pki.Contact) (p *peerState, probed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := peerKey{c.Peer, c.Key}
	if p = s.peers[key]; p == nil {
		s.forgetAbsent()
		p = &peerState{contacts: map[*pki.Contact]bool{}}
		s.peers[key] = p
	}
	p.contacts[c], p.seen, p.remote = false, time.Now(), c.Remote
	needsProbe := !c.Release.Known() && !lastSilent.Before(s.oldest) && p.verdict != isLastSilent
	if !needsProbe || s.ctx.Err() != nil {
		return p, nil
	}
	firstRoute := c.Redial != nil && p.redial == nil
	if c.Redial != nil {
		p.redial = c.Redial
	}
	mayHaveNewRoute := firstRoute || p.verdict == noRoute
	if mayHaveNewRoute && p.verdict != beforeLastSilent {
		p.verdict = notProbed
	}
	if mayHaveNewRoute || p.stopProbing == nil {
		s.startProbing(key, p)
	}
	if p.verdict == inconclusive { // A firewall must not delay every connection.
		return p, nil
	}
	return p, p.probed
}

// forgetAbsent drops the peers that have had no connection for some time. The caller holds s.mu.
func (s *Screen) forgetAbsent() {
	maps.DeleteFunc(s.peers, func(_ peerKey, p *peerState) bool { return len(p.contacts) == 0 && time.Since(p.seen) > memory })
}

// startProbing replaces the peer's run of probeUntilKnown. The caller holds s.mu.
func (s *Screen) startProbing(key peerKey, p *peerState) {
	if p.stopProbing != nil {
		p.stopProbing()
	}
	ctx, cancel := context.WithCancel(s.ctx)
	probed := make(chan struct{})
	p.stopProbing, p.probed = cancel, probed
	s.probes.Go(func() {
		defer cancel()
		endWait := sync.OnceFunc(func() { close(probed) })
		defer time.AfterFunc(probeWait, endWait).Stop()
		s.probeUntilKnown(ctx, key, p, endWait)
	})
}

// probeUntilKnown calls probed after each probe. It also ends when the peer has no silent connection left.
func (s *Screen) probeUntilKnown(ctx context.Context, key peerKey, p *peerState, probed func()) {
	defer probed()
	retry := backoff.Delay{Min: time.Second, Max: time.Minute}
	for {
		s.mu.Lock()
		remote, redial := p.remote, p.redial
		s.mu.Unlock()
		routes := s.routes(key.Identity, remote)
		if redial != nil {
			routes = slices.Insert(routes, 0, redial)
		}
		limited, cancel := context.WithTimeout(ctx, probeTimeout)
		found := probe(limited, s.cred, key.key, routes)
		cancel()
		again := s.record(ctx, p, found)
		probed()
		if !again || uptime.Sleep(ctx, retry.Next()) != nil {
			return
		}
	}
}

// record applies a verdict to the peer's open connections, and reports whether to probe again.
func (s *Screen) record(ctx context.Context, p *peerState, found verdict) (again bool) {
	var inUse []*pki.Contact
	s.mu.Lock()
	if ctx.Err() != nil { // Another run has replaced this one.
		s.mu.Unlock()
		return false
	}
	p.verdict = found
	for c, admitted := range p.contacts {
		if c.Release.Known() {
			continue
		}
		again = found == inconclusive || found == noRoute
		if admitted {
			inUse = append(inUse, c)
		}
	}
	if !again {
		p.stopProbing = nil
	}
	s.mu.Unlock()
	for _, c := range inUse {
		if refused := s.decide(p, c); refused != nil {
			_ = s.report(*refused) // The peer gets the error when it connects again.
			c.Close()
		}
	}
	return again
}

// decide admits a connection, or else removes it and returns the refused peer.
func (s *Screen) decide(p *peerState, c *pki.Contact) *Peer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, open := p.contacts[c]; !open {
		return nil
	}
	if peer := s.describe(p, c); peer.Refused {
		delete(p.contacts, c)
		p.refused = &peer
	} else {
		p.contacts[c], p.refused = true, nil
	}
	return p.refused
}

// describe returns what is known of the version behind a connection. The caller holds s.mu.
func (s *Screen) describe(p *peerState, c *pki.Contact) Peer {
	switch {
	case c.Release.Known():
		return Peer{c.Peer, "version " + c.Release.String(), c.Release.Before(s.oldest)}
	case p.verdict == beforeLastSilent:
		return Peer{c.Peer, "a version older than " + lastSilent.String(), true}
	case p.verdict == isLastSilent:
		return Peer{c.Peer, "version " + lastSilent.String(), lastSilent.Before(s.oldest)}
	}
	return Peer{c.Peer, "version " + lastSilent.String() + " or older", lastSilent.Before(s.oldest)}
}

// report logs a refusal and returns its error.
func (s *Screen) report(p Peer) error {
	err := refusal(p, s.cred.Identity().Name, s.oldest)
	s.refusals.Warn(s.log, time.Now(), p.String(), "refused a peer whose version is too old", "peer", p.Identity.String(), "err", err, "hint", redoubt.Hint(err))
	return err
}

// Older returns the daemons of earlier releases that are connected or were refused lately, sorted by
// role and name. A nil Screen knows none.
func (s *Screen) Older() (older []Peer) {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forgetAbsent()
	for _, p := range s.peers {
		if p.refused != nil {
			older = append(older, *p.refused)
			continue
		}
		for c, admitted := range p.contacts {
			if admitted && c.Release.Before(version.Current()) {
				older = append(older, s.describe(p, c))
				break
			}
		}
	}
	slices.SortFunc(older, func(a, b Peer) int { return strings.Compare(a.String()+" "+a.Version, b.String()+" "+b.Version) })
	return slices.Compact(older)
}
