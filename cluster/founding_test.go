package cluster

import (
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// ends waits until the node says why it must end.
func (h *host) ends(want error) {
	h.site.t.Helper()
	select {
	case err := <-h.fatal:
		if !errors.Is(err, want) || redoubt.Hint(err) == "" {
			h.site.t.Fatalf("%s ended with %v (hint %q), want %v", h, err, redoubt.Hint(err), want)
		}
	case <-time.After(20 * time.Second):
		h.site.t.Fatalf("%s goes on", h)
	}
}

func (h *host) says(text string) {
	h.site.t.Helper()
	h.site.eventually(func() bool { return strings.Contains(h.log.String(), text) }, text)
}

// One founder is off; the file systems of the others are not mounted when they
// start, several times: nothing is founded in the empty folders, and the history is
// there when they are mounted again.
func TestEmptyFoldersFoundNothing(t *testing.T) {
	s := newSite(t, 3)
	s.propose(s.nodes[0], createG("g"))
	s.commitNext(s.nodes[0], "g", 7)
	s.sameEverywhere()
	dirs := map[*host]string{}
	for _, h := range s.nodes {
		h.kill()
		dirs[h] = h.dir
	}
	off, empty := s.nodes[0], s.nodes[1:]
	for _, h := range empty {
		h.dir = t.TempDir()
	}
	for range 3 {
		for _, h := range empty {
			h.start()
		}
		for _, h := range empty {
			h.says("waiting for all nodes in target.bootstrap")
			h.log.reset()
		}
		for _, h := range empty {
			h.kill()
		}
	}
	for _, h := range empty {
		h.start()
	}
	off.start()
	for _, h := range empty {
		h.ends(redoubt.ErrExists)
		h.kill()
		h.dir = dirs[h]
		h.start()
	}
	s.sameEverywhere()
	if g, ok := off.node.Catalog().Group("g"); !ok || g.Committed.LSN != 7 {
		t.Errorf("the group is there: %v, committed %v", ok, g.Committed)
	}
}

// Founders start some time apart, and one dies while they wait: they found one cluster,
// and everybody knows who it is.
func TestFoundersComeOneByOne(t *testing.T) {
	s := newFounders(t, 3, quick())
	for _, h := range s.nodes[:2] {
		h.open()
		h.says("waiting for all nodes in target.bootstrap")
	}
	s.nodes[1].kill()
	s.nodes[2].open()
	s.nodes[2].says("waiting for all nodes in target.bootstrap")
	s.nodes[1].start()
	s.eventually(func() bool { return len(s.nodes[2].node.Catalog().Nodes()) == 3 }, "registration")
	id := s.nodes[0].node.clusterID()
	for _, h := range s.nodes {
		s.eventually(func() bool { return h.node.clusterID() == id && h.node.Catalog().Cluster() == id }, "one identity")
		if v, err := readIdentity(h.dir); err != nil || v.Cluster != id || len(id) != 32 || h.cred.Cluster() != id {
			t.Errorf("%s: %+v, %v, its connections say %q", h, v, err, h.cred.Cluster())
		}
	}
}

// A founder that died between the two writes of Raft's founding begins again.
func TestKilledWhileFounding(t *testing.T) {
	s := newFounders(t, 1, quick())
	h := s.nodes[0]
	noErr(t, os.MkdirAll(h.dir, 0o700))
	st, err := openStore(h.dir, slog.New(slog.DiscardHandler), newWatchdog(time.Minute, func(error) {}), func([]*raft.Log) {}, func(error) {})
	noErr(t, err)
	noErr(t, st.stable.SetUint64([]byte(keyTerm), 1))
	st.close()
	h.open()
	s.propose(s.leader(), catalog.InviteNode{ID: "n2"})
}

// The nodes of two clusters with the same names, authority and addresses leave each
// other alone.
func TestStrangeClusterIsRefused(t *testing.T) {
	s := newSite(t, 3)
	s.propose(s.nodes[0], createG("g"))
	f := s.follower()
	s.eventually(func() bool { return f.node.clusterID() != "" }, "an identity")
	f.kill()
	old, peers := f.dir, f.founders
	f.dir, f.founders = t.TempDir(), []Peer{{ID: f.id, Addr: f.addr}} // it founds one alone
	f.start()
	s.eventually(f.node.IsLeader, "a cluster of one")
	s.propose(f, catalog.InviteNode{ID: "n9"})
	l := s.nodes[0]
	if l == f {
		l = s.nodes[1]
	}
	s.eventually(func() bool { // the one that leads logs it
		return slices.ContainsFunc(s.nodes, func(h *host) bool { return h != f && strings.Contains(h.log.String(), "belongs to cluster") })
	}, "being refused")
	s.eventually(func() bool { return !l.node.Alive(f.id) }, "the stranger is not taken for the node")
	if _, ok := f.node.Catalog().Group("g"); ok {
		t.Error("the catalog of the others came over")
	}
	f.kill()
	f.dir, f.founders = old, peers
	f.start()
	s.sameEverywhere()
}

// What a founder without a log makes of what the others say.
func TestMayFound(t *testing.T) {
	answer := func(id string, last uint64, you standing) founder {
		return founder{Peer: Peer{ID: redoubt.NodeID(id), Addr: id + ":1"}, greeting: greeting{ID: redoubt.NodeID(id), Instance: "i-" + id, Last: last, You: you}}
	}
	me := greeting{ID: "n1", Instance: "i-n1"}
	silent, starting := founder{Peer: Peer{ID: "n3"}, err: redoubt.ErrUnavailable}, founder{Peer: Peer{ID: "n3"}, err: redoubt.ErrNotFound}
	two := []founder{answer("n2", 0, ""), answer("n3", 0, "")}
	id := clusterOf(me, two)
	of := func(f founder, cluster string) founder { f.Cluster = cluster; return f }
	for name, c := range map[string]struct {
		others []founder
		id     string
		waits  int
		err    error
	}{
		"alone":                         {nil, clusterOf(me, nil), 0, nil},
		"all are empty":                 {two, id, 0, nil},
		"one is ahead":                  {[]founder{of(answer("n2", 1, ""), id), two[1]}, id, 0, nil},
		"one is away":                   {[]founder{two[0], silent}, "", 1, nil},
		"one is starting":               {[]founder{two[0], starting}, "", 1, nil},
		"one has a log, most have none": {[]founder{answer("n2", 50, ""), two[1]}, "", 0, redoubt.ErrExists},
		"most have a log":               {[]founder{answer("n2", 50, ""), answer("n3", 50, "")}, "", 1, nil},
		"it has been here":              {[]founder{answer("n2", 50, standsMember), silent}, "", 0, redoubt.ErrExists},
		"it comes late":                 {[]founder{of(answer("n2", 50, standsExpected), id), silent}, id, 0, nil},
		"a cluster of others":           {[]founder{answer("n2", 50, standsStranger), silent}, "", 0, redoubt.ErrInvalid},
		"founded with other folders":    {[]founder{of(answer("n2", 1, ""), "other"), two[1]}, "", 0, redoubt.ErrExists},
	} {
		got, waits, err := mayFound(me, c.others)
		if got != c.id || len(waits) != c.waits || !errors.Is(err, c.err) || err != nil && redoubt.Hint(err) == "" {
			t.Errorf("%s: %q, waits for %q, %v", name, got, waits, err)
		}
	}
}
