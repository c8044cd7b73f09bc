package cluster

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// Two nodes are restored and go on. When the third returns with the history that they have
// forgotten, a node must shut down, because the catalogs would stay different.
func TestMajorityRestoredFromBackups(t *testing.T) {
	s := newSite(t, 3)
	s.propose(s.leader(), createG("common"))
	restored, backups := s.nodes[:2], []string{t.TempDir(), t.TempDir()}
	each := func(hosts []*host, do func(*host)) {
		for _, h := range hosts {
			do(h)
		}
	}
	each(s.nodes, (*host).kill)
	for i, h := range restored {
		noErr(t, os.CopyFS(backups[i], os.DirFS(h.dir)))
	}
	each(s.nodes, (*host).start)
	s.propose(s.leader(), createG("forgotten"))
	s.sameEverywhere()
	noErr(t, s.nodes[2].node.Snapshot())
	each(s.nodes, (*host).kill)
	for i, h := range restored {
		noErr(t, os.RemoveAll(h.dir))
		noErr(t, os.CopyFS(h.dir, os.DirFS(backups[i])))
		h.start()
	}
	s.propose(s.leader(), createG("new"))

	s.nodes[2].start()
	s.eventually(func() bool {
		return slices.ContainsFunc(s.nodes, func(h *host) bool { return len(h.fatal) > 0 })
	}, "a node shuts down")
}

// Raft forgets at a restart which entries were committed, and would let a leader replace them.
func TestAppliedEntriesAreRememberedAfterARestart(t *testing.T) {
	s := newSite(t, 3)
	h := s.leader()
	s.propose(h, createG("g"))
	applied := h.node.catalog.Index()
	for _, each := range s.nodes {
		each.stop()
	}
	h.start()
	const laterTerm = 1000
	req := raft.AppendEntriesRequest{Term: laterTerm, Entries: []*raft.Log{{Index: applied, Term: laterTerm}}}
	if got := h.node.divergesAt(&req); got != applied {
		t.Errorf("the logs diverge at %d, want %d", got, applied)
	}
}

// Most entries are barriers, so two histories often have one at the same index.
func TestBarriersOfDifferentHistoriesDiverge(t *testing.T) {
	s := newSite(t, 1) // a single node cannot lose its leadership
	n := s.leader().node
	barrier := n.raft.Barrier(0)
	noErr(t, barrier.Error())
	var own raft.Log
	noErr(t, n.store.checked.GetLog(barrier.(raft.IndexFuture).Index(), &own)) // past the cache
	other := own
	other.AppendedAt = own.AppendedAt.Add(time.Minute)
	for previous, want := range map[*raft.Log]uint64{&own: 0, &other: own.Index} {
		req := raft.AppendEntriesRequest{Term: own.Term, PrevLogEntry: own.Index, PrevLogTerm: own.Term}
		*fingerprintField(&req) = fingerprint(previous)
		if got := n.divergesAt(&req); got != want {
			t.Errorf("the logs diverge at %d, want %d", got, want)
		}
	}
}

func TestDivergesAt(t *testing.T) {
	s := newSite(t, 1) // a single node cannot lose its leadership
	noErr(t, s.leader().node.Invite(t.Context(), "n2"))
	n := s.leader().node
	var own raft.Log
	noErr(t, n.store.log.GetLog(n.catalog.Index(), &own))
	otherData, otherTerm := own, own
	otherData.Data, otherTerm.Term = []byte("another command"), own.Term+1
	after := func(previous *raft.Log, mark []byte) raft.AppendEntriesRequest {
		req := raft.AppendEntriesRequest{Term: previous.Term, PrevLogEntry: previous.Index, PrevLogTerm: previous.Term}
		*fingerprintField(&req) = mark
		return req
	}
	for name, c := range map[string]struct {
		req      raft.AppendEntriesRequest
		diverges bool
	}{
		"the same previous entry":      {after(&own, fingerprint(&own)), false},
		"another previous entry":       {after(&otherData, fingerprint(&otherData)), true},
		"an older leader's address":    {after(&own, []byte("n2:7700")), false},
		"an entry is sent again":       {raft.AppendEntriesRequest{Term: own.Term, Entries: []*raft.Log{&own}}, false},
		"another entry of that term":   {raft.AppendEntriesRequest{Term: own.Term, Entries: []*raft.Log{&otherData}}, true},
		"an applied entry is replaced": {raft.AppendEntriesRequest{Term: otherTerm.Term, Entries: []*raft.Log{&otherTerm}}, true},
		"a deposed leader's entry":     {raft.AppendEntriesRequest{Term: 0, Entries: []*raft.Log{&otherTerm}}, false},
	} {
		if got := n.divergesAt(&c.req) != 0; got != c.diverges {
			t.Errorf("%s: diverges is %v", name, got)
		}
	}
}
