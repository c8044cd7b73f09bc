package agent

import (
	"context"
	"log/slog"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
)

// claimingComputer is new hardware, on which "server protect --claim" runs while its ID is read.
type claimingComputer struct {
	Computer
	dataDir string
}

func (claimingComputer) IsCopy() bool { return false }

func (c claimingComputer) ID() (string, error) {
	return "new", (&server.Record{Group: "srv", Hardware: "new", Claim: true}).Write(c.dataDir)
}

// Without its claim, the computer would take itself for replaced, and power off.
func TestAClaimDuringAdmissionIsKept(t *testing.T) {
	dir := t.TempDir()
	if err := (&server.Record{Group: "srv", Hardware: "old"}).Write(dir); err != nil {
		t.Fatal(err)
	}
	h := &Host{Host: &home.Host{Config: &config.Config{DataDir: dir}, Logger: slog.New(slog.DiscardHandler)}, Computer: claimingComputer{dataDir: dir}}
	h.AskSite = func(_ context.Context, _ string, _, answer any) error {
		answer.(*server.SiteStatus).Description = &server.Description{Hardware: server.Hardware{ID: "old"}}
		return nil
	}
	if err := h.admit(); err != nil {
		t.Fatal(err)
	}
	if r, err := server.ReadRecord(dir); err != nil || !r.Claim {
		t.Errorf("the record is %+v, %v; want the claim", r, err)
	}
}
