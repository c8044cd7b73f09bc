package cluster

import (
	"errors"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// A cluster that an older version founded has no identity. It gets one while it runs,
// when all of its nodes are there, and keeps it.
func TestOlderClusterGetsAnIdentity(t *testing.T) {
	s := newFounders(t, 3, quick())
	var c raft.Configuration
	for _, p := range s.peers {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr)})
	}
	for _, h := range s.nodes {
		noErr(t, os.MkdirAll(h.dir, 0o700))
		st, err := openStore(h.dir, slog.New(slog.DiscardHandler), newWatchdog(time.Minute, func(error) {}), func([]*raft.Log) {}, func(error) {})
		noErr(t, err)
		cfg := raft.DefaultConfig()
		cfg.LocalID = raft.ServerID(h.id)
		noErr(t, raft.BootstrapCluster(cfg, st.log, st.stable, st.snapshots, nil, c))
		st.close()
	}
	two, late := s.nodes[:2], s.nodes[2]
	for _, h := range two {
		h.open()
	}
	for _, h := range two {
		s.eventually(func() bool { return len(h.node.Catalog().Nodes()) == 2 }, "registration")
	}
	s.propose(s.leader(), catalog.InviteNode{ID: "n9"})
	if v, err := readIdentity(two[0].dir); err != nil || v.Version != 1 || two[0].node.Catalog().Cluster() != "" {
		t.Fatalf("the third could have an identity: %+v, %v", v, err)
	}
	s.propose(s.leader(), catalog.ForgetGroup{Group: "g"})
	document := catalog.PutDocuments{Documents: []catalog.Document{{Kind: "k", Name: "n", Body: []byte("1")}}}
	if _, err := two[0].node.Propose(t.Context(), document); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Errorf("a document without the identity: %v", err)
	}
	late.open()
	for _, h := range s.nodes {
		s.eventually(func() bool { return h.node.clusterID() != "" }, "an identity")
		if v, err := readIdentity(h.dir); err != nil || v.Version != 2 || v.Cluster != two[0].node.Catalog().Cluster() {
			t.Errorf("%s: %+v, %v", h, v, err)
		}
	}
	late.kill()
	late.start()
	if late.node.clusterID() == "" {
		t.Error("it is forgotten at a restart")
	}
}

func TestDocumentsWaitForTheIdentity(t *testing.T) {
	times := quick()
	times.Attempt = time.Minute
	h := newFounders(t, 1, times).nodes[0]
	h.open()
	noErr(t, h.node.Amend(t.Context(), func(c *catalog.Catalog) ([]catalog.Document, error) {
		return commandSetTable.Put(c, commandSetName, new(1))
	}))
	if h.node.Catalog().Cluster() == "" {
		t.Error("a document was stored before the identity")
	}
}
