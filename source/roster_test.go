package source

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// What the secondary says decides: a disk that it does not know is to join, a
// removed one that it knows is to leave, whatever was so before.
func TestSecondaryKnowsTheDisks(t *testing.T) {
	cfg := nbdConfig(t, "")
	image := filepath.Join(t.TempDir(), "more")
	if err := os.WriteFile(image, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	h, g := openOne(t, cfg)
	first := g.Disks()[0]
	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.Groups[0].Disks = append(cfg.Groups[0].Disks, DiskConfig{Name: "more", Path: image})
	h, g = openOne(t, cfg)
	defer func() { h.Close() }()
	more, _ := g.authority.identity().disk("more")
	if !g.authority.identity().joins(more.ID) || g.authority.identity().added() != "more" || len(g.authority.identity().members()) != len(g.Disks())-1 {
		t.Fatalf("added: %+v", g.authority.identity())
	}
	if _, err := g.Grow(t.Context(), "more", GrowOptions{Size: 2 << 20}); !errors.Is(err, redoubt.ErrState) {
		t.Errorf("it grew while it is added: %v", err)
	}
	if hello := g.contact.hello(); len(hello.Members()) != len(g.Disks())-1 {
		t.Errorf("members in the hello: %v", hello.Members())
	}
	old := slices.Clone(g.authority.identity().members())
	w := ship.Welcome{Epoch: g.Role().Epoch, Disks: append(slices.Clone(old), more)}
	g.roster.learn(ship.Welcome{Epoch: w.Epoch + 1, Disks: w.Disks}) // of another epoch
	if !g.authority.identity().joins(more.ID) {
		t.Error("another epoch's word was taken")
	}
	g.roster.learn(w)
	if g.authority.identity().joins(more.ID) {
		t.Error("it has joined and nobody noticed")
	}
	w.Disks = old // production was at a point of before
	g.roster.learn(w)
	if !g.authority.identity().joins(more.ID) {
		t.Error("it must join again")
	}
	head := g.journal.Head().LSN
	if _, err := g.RemoveDisk(t.Context(), first.Name, nil); !errors.Is(err, redoubt.ErrState) {
		t.Errorf("removed while the disks are copied: %v", err)
	}
	if _, err := g.RemoveDisk(t.Context(), "more", nil); err != nil {
		t.Fatal(err)
	}
	if got := g.journal.Head().LSN; got != head+1 || len(g.authority.identity().Leaving) != 1 {
		t.Errorf("journal from %d to %d, %+v", head, got, g.authority.identity())
	}
	if err := g.leaves.tell(); err != nil || g.journal.Head().LSN != head+1 {
		t.Errorf("told twice in one epoch: %v", err)
	}
	g.roster.learn(w)
	if len(g.authority.identity().Leaving) != 0 {
		t.Error("it has left and nobody noticed")
	}
	w.Disks = append(slices.Clone(old), more)
	g.roster.learn(w)
	if !slices.Equal(g.authority.identity().Leaving, []redoubt.DiskID{more.ID}) {
		t.Errorf("it must leave again: %+v", g.authority.identity())
	}
	if err := g.roster.checkReverse(append(slices.Clone(old), more)); !errors.Is(err, redoubt.ErrState) || len(g.authority.identity().Wanted) != 1 {
		t.Errorf("the way back lacks a disk: %v", err)
	}
	if err := g.roster.checkReverse(old); err != nil {
		t.Error(err)
	}
	// It is wanted now: the line that is still there gets it, under its number.
	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
	h, g = openOne(t, cfg)
	if f := g.authority.identity().foreign(); len(f) != 1 || f[0] != more || len(g.authority.identity().Gone) != 0 {
		t.Errorf("after a restart: %+v", g.authority.identity())
	}
}

// A planned failover is refused while a disk is added, and changes nothing. Where
// the writers are stopped already, a disk joins or leaves when they write again.
func TestPlannedFailoverAndDisks(t *testing.T) {
	cfg := nbdConfig(t, "")
	h, _ := openOne(t, cfg)
	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"more", "old"} {
		image := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(image, make([]byte, 1<<20), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg.Groups[0].Disks = append(cfg.Groups[0].Disks, DiskConfig{Name: name, Path: image})
	}
	h, g := openOne(t, cfg)
	defer h.Close()
	p, head := &planned{verify: g.verify, stopper: g.stopper, handleNewerEpoch: g.handleNewerEpoch}, g.journal.Head()
	for _, step := range []string{"ship", "quiesce"} {
		p.report = nil
		p.act(t.Context(), &ship.JobOrder{ID: 7, Step: step, Limit: int64(time.Minute)})
		if r := p.report; r == nil || r.What != ship.JobRefused || !strings.Contains(r.Why, "disk more is still being added") || r.Hint == "" {
			t.Errorf("at step %s: %+v", step, r)
		}
	}
	if _, stopped := g.authority.stopped(); stopped || g.disks.ReadOnly() != nil || g.journal.Head() != head {
		t.Errorf("the refusal left traces: stopped %t, %v, head %s", stopped, g.disks.ReadOnly(), g.journal.Head())
	}
	w := ship.Welcome{Epoch: g.Role().Epoch, Disks: g.Disks()}
	g.roster.learn(w)
	p.report = nil
	if p.act(t.Context(), &ship.JobOrder{ID: 8, Step: "quiesce", Limit: int64(time.Minute)}); p.report.What != ship.JobStopped {
		t.Fatalf("it has joined: %+v", p.report)
	}
	// The secondary says that a removed disk is still there.
	old, _ := g.authority.identity().disk("old")
	if err := g.authority.changeIdentity(func(id *identity) { id.remove(old) }); err != nil {
		t.Fatal(err)
	}
	settle := func() redoubt.LSN {
		t.Helper()
		ctx, end := context.WithTimeout(t.Context(), 3*settlePoll)
		defer end()
		g.roster.run(ctx)
		return g.journal.Head().LSN
	}
	head = g.journal.Head()
	if got := settle(); got != head.LSN {
		t.Errorf("stopped at %d, and the journal goes on to %d", head.LSN, got)
	}
	p.act(t.Context(), nil)
	if got := settle(); got != head.LSN+1 {
		t.Errorf("it goes on: the journal is at %d, want the leave at %d", got, head.LSN+1)
	}
}
