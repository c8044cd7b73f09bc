package cluster

import (
	"context"
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// A node that is away may be of an older version, unless its upgrade was recorded.
func TestNewCommandsWaitForAllNodes(t *testing.T) {
	s := newSite(t, 3)
	s.eventually(func() bool { return s.leader().node.Catalog().Cluster() != "" }, "an identity")
	require := func(set int, want error) {
		t.Helper()
		if err := s.leader().node.requireCommandSet(t.Context(), set); !errors.Is(err, want) {
			t.Fatalf("command set %d: got %v, want %v", set, err, want)
		}
	}
	require(catalog.KnownCommandSet(), nil)
	require(catalog.KnownCommandSet()+1, redoubt.ErrUnavailable)
	away := s.follower()
	away.kill()
	require(catalog.KnownCommandSet(), redoubt.ErrUnavailable)
	// The commands of the last release need no record, which the data of an earlier one lacks.
	if _, err := s.leader().node.Propose(t.Context(), catalog.RevealEpoch{Group: "g", Epoch: 1}); !errors.Is(err, redoubt.ErrNotFound) {
		t.Fatalf("got %v, want the catalog's verdict", err)
	}
	away.start()
	s.eventually(func() bool {
		n := s.leader().node
		return n.RecordUpgrade(t.Context()) == nil && recordedCommandSet(n.Catalog()) == catalog.KnownCommandSet()
	}, "the record of the upgrade")
	s.follower().kill()
	require(catalog.KnownCommandSet(), nil)
}

func TestOlderNodeCannotJoin(t *testing.T) {
	s := newSite(t, 3)
	l := s.leader().node
	s.operate("record a later version", func(ctx context.Context) error {
		return l.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
			return commandSetTable.Put(c, commandSetName, new(catalog.KnownCommandSet()+1))
		})
	})
	s.operate("invite", func(ctx context.Context) error { return l.Invite(ctx, "n4") })
	s.sameEverywhere()
	h := s.newcomer("n4")
	h.open()
	s.eventually(func() bool { return len(h.fatal) > 0 }, "the refusal")
	if err := <-h.fatal; !errors.Is(err, redoubt.ErrState) || s.state(s.leader(), "n4") != catalog.NodeInvited {
		t.Errorf("got %v, and the state %v", err, s.state(s.leader(), "n4"))
	}
}
