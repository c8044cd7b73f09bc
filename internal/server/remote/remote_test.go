package remote

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware/hardwaretest"
	"github.com/redoubt-dr/redoubt/internal/server/protect"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// bed is a server that has failed over, so the helper refuses without asking the daemon. The test
// takes systemd's place. TestServerManagedFromTheSite has the real one, and the orders that succeed.
type bed struct {
	*testing.T
	*Server
	host *protect.Host
	runs bool
}

func withBed(t *testing.T, test func(*bed)) {
	synctest.Test(t, func(t *testing.T) {
		tree := hardwaretest.New(t)
		cfg := &config.Config{Name: "srv", DataDir: tree.Root, RunDir: tree.Root, Source: &config.Source{AllowRemoteServer: true}}
		b := &bed{T: t, Server: New(cfg, slog.New(slog.DiscardHandler)), host: &protect.Host{System: tree.System, Config: cfg}}
		b.start = func(context.Context) error { b.runs = true; return nil }
		b.running = func(context.Context) (bool, error) { return b.runs, nil }
		b.is((&server.Record{Group: "srv", Fenced: true}).Write(cfg.DataDir), nil)
		test(b)
	})
}

func (b *bed) is(err, want error) {
	if b.Helper(); !errors.Is(err, want) {
		b.Fatalf("got %v, want %v", err, want)
	}
}

func (b *bed) release(dryRun bool) error {
	_, err := b.Release(b.Context(), "alice", &adminv1.ReleaseMachineRequest{Server: true, DryRun: dryRun})
	return err
}

func (b *bed) runHelper() error {
	err := carryOut(b.Context(), b.host)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.runs = false
	return err
}

func (b *bed) listedAs(protection, problem string) {
	if b.Helper(); b.Describe(b.Context()).Protection != protection || !strings.Contains(b.Describe(b.Context()).Problem, problem) {
		b.Fatalf("got %v, want %s with %q", b.Describe(b.Context()), protection, problem)
	}
}

func TestDaemonAndHelperBothNeedThePermission(t *testing.T) {
	withBed(t, func(b *bed) {
		b.is(b.release(false), nil)
		b.cfg.Source.AllowRemoteServer, b.cfg.Source.AllowRemoteProtect, b.cfg.Libvirt.AllowRemoteProtect = false, true, true
		b.is(b.runHelper(), redoubt.ErrDenied)
		b.is(b.release(false), redoubt.ErrDenied)
		_, err := b.Protect(b.Context(), "alice", &adminv1.ProtectMachineRequest{Server: true})
		b.is(err, redoubt.ErrDenied)
	})
}

func TestRequestsThatDoNotFitAServer(t *testing.T) {
	withBed(t, func(b *bed) {
		for _, q := range []*adminv1.ProtectMachineRequest{{Exclude: []string{"/dev/sdb"}}, {Name: "vm"}, {Capture: "continuous"}, {Cancel: true}} {
			_, err := b.Protect(b.Context(), "alice", q)
			b.is(err, redoubt.ErrInvalid)
		}
		_, err := b.Release(b.Context(), "alice", &adminv1.ReleaseMachineRequest{Cancel: true})
		b.is(err, redoubt.ErrInvalid)
	})
}

func TestResultIsListed(t *testing.T) {
	withBed(t, func(b *bed) {
		b.listedAs(states.MachineProtected, "")
		b.is(b.release(false), nil)
		b.listedAs(states.MachineReleasing, "")
		b.is(b.release(true), redoubt.ErrState)
		b.is(b.runHelper(), redoubt.ErrFenced)
		b.listedAs(states.MachineReleaseFailed, "has failed over")
		b.is(b.runHelper(), redoubt.ErrNotFound) // an order runs once

		b.is(b.release(false), nil)
		b.runs = false
		b.listedAs(states.MachineReleaseFailed, "interrupted")
		b.is(server.RemoveRecord(b.cfg.DataDir), nil) // by the command on the server
		b.listedAs(states.MachineUnprotected, "")
	})
}

func TestDryRunWaitsForItsResult(t *testing.T) {
	withBed(t, func(b *bed) {
		answer := make(chan error)
		go func() { answer <- b.release(true) }()
		synctest.Wait()
		b.listedAs(states.MachineProtected, "")
		b.is(b.runHelper(), redoubt.ErrFenced)
		b.is(<-answer, redoubt.ErrFenced)
		b.listedAs(states.MachineProtected, "")
	})
}
