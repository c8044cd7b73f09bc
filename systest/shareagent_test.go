package systest

import (
	"encoding/json"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/disk/nbdclient"
	"github.com/redoubt-dr/redoubt/internal/share/agent"
)

// standInAgent speaks the protocol of the iSCSI agent, for tests that have no kernel with LIO. Like
// the agent, it holds an NBD connection for each share. Its sessions are those that the test sets.
type standInAgent struct {
	t *testing.T

	mu      sync.Mutex
	calls   int
	luns    map[string]*standInLUN // by target
	refusal string                 // of checks, as without a kernel module
	failure string                 // of all shares
	down    bool                   // it closes each connection without an answer
	late    []string               // targets that were removed only after their disk had stopped accepting writes
}

type standInLUN struct {
	agent.Share
	client   *nbdclient.Client
	loggedIn bool
}

func newStandInAgent(t *testing.T, socket string) *standInAgent {
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	a := &standInAgent{t: t, luns: map[string]*standInLUN{}}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			a.answer(c)
		}
	}()
	return a
}

func (a *standInAgent) locked(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f()
}

// fail makes all shares fail with a text, or work again if it is empty.
func (a *standInAgent) fail(text string) { a.locked(func() { a.failure = text }) }

// shares returns the list that the daemon has sent last.
func (a *standInAgent) shares() (out []agent.Share) {
	a.locked(func() {
		for _, target := range slices.Sorted(maps.Keys(a.luns)) {
			out = append(out, a.luns[target].Share)
		}
	})
	return out
}

func (a *standInAgent) answer(c net.Conn) {
	defer c.Close()
	var request struct {
		Shares []agent.Share
		Check  bool
	}
	if json.NewDecoder(c).Decode(&request) != nil {
		return
	}
	var response struct {
		Shares []agent.Status `json:"shares"`
		Error  string         `json:"error"`
	}
	var down bool
	if a.locked(func() { down = a.down }); down {
		return
	}
	a.locked(func() {
		if a.calls++; request.Check {
			response.Error = a.refusal
		} else {
			response.Shares = a.sync(request.Shares)
		}
	})
	_ = json.NewEncoder(c).Encode(response) // The daemon may have been killed.
}

func (a *standInAgent) sync(shares []agent.Share) (out []agent.Status) {
	for target, l := range a.luns {
		if slices.ContainsFunc(shares, func(s agent.Share) bool { return s.Target == target }) {
			continue
		}
		sector := make([]byte, 512)
		if l.loggedIn && (l.connect(a.t) != nil || l.client.ReadAt(sector, 0) != nil || l.client.WriteAt(sector, 0) != nil) {
			a.late = append(a.late, target)
		}
		l.disconnect()
		delete(a.luns, target)
	}
	for _, s := range shares {
		if a.luns[s.Target] == nil {
			a.luns[s.Target] = &standInLUN{}
		}
		l := a.luns[s.Target]
		l.Share = s
		st := agent.Status{Target: s.Target, State: agent.Ready, Connections: 1}
		if err := l.connect(a.t); err != nil {
			st.State, st.Error, st.Connections = agent.Failed, err.Error(), 0
		} else if a.failure != "" {
			st.State, st.Error = agent.Failed, a.failure
		}
		if l.loggedIn {
			st.Sessions = []agent.Session{{Initiator: s.Initiators[0].Name, Address: "192.0.2.7"}}
		}
		out = append(out, st)
	}
	return out
}

func (l *standInLUN) connect(t *testing.T) error {
	if l.client != nil && l.client.ReadAt(make([]byte, 512), 0) == nil {
		return nil
	}
	l.disconnect()
	err := l.Valid()
	if err == nil {
		l.client, err = nbdclient.Dial(t.Context(), nbdclient.Options{Socket: l.Socket, Export: l.Export})
	}
	return err
}

func (l *standInLUN) disconnect() {
	if l.client != nil {
		_ = l.client.Close() // The daemon may have closed it.
		l.client = nil
	}
}
