package agent

import (
	"context"
	"reflect"
	"time"

	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/bootcheck"
	"github.com/redoubt-dr/redoubt/internal/server/services"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// The checks of redoubt server check are repeated soon after the daemon has started, when the server's
// description has changed, and daily. While they find a problem, they are repeated at each recheckPoll.
const (
	recheckDelay = 2 * time.Minute // so that they compete with neither the boot nor the first point
	recheckPoll  = time.Minute
	recheckEvery = 24 * time.Hour
)

// recheck is the result of repeating the checks. It is kept in memory, because a write would be replicated.
type recheck struct {
	at      time.Time
	of      *inventory
	problem string // empty if there is none
}

// outdates reports whether redoubt server protect has stored another result since.
func (in *inventory) outdates(r *recheck) bool {
	return r == nil || r.of.record.BootProblem != in.record.BootProblem
}

// repeatChecks runs beside Run, because reading an initramfs must not delay a fence or a planned failover.
func (a *Agent) repeatChecks(ctx context.Context) {
	var images bootcheck.Images
	var imagesRead time.Time
	for pause := recheckDelay; ; pause = recheckPoll {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		in, last := a.inventory.Load(), a.rechecked.Load()
		if in == nil || a.computer.ServicesStopped() {
			continue
		}
		if !in.outdates(last) && last.problem == "" && time.Since(last.at) < recheckEvery && reflect.DeepEqual(last.of.Description, in.Description) {
			continue
		}
		if time.Since(imagesRead) >= recheckEvery { // An error in reading one is remembered too.
			images, imagesRead = bootcheck.Images{}, time.Now()
		}
		problems, err := a.computer.CheckBoot(ctx, a.host.Config, in.Description, images)
		if err != nil {
			a.host.Logger.Debug("cannot repeat the checks of the server", "group", a.id, "error", err)
			continue
		}
		a.rechecked.Store(&recheck{time.Now(), in, bootcheck.Summary(problems)})
	}
}

// checkBoot returns an error if the latest check has found a problem.
func (a *Agent) checkBoot(in *inventory) error {
	problem := in.record.BootProblem
	if r := a.rechecked.Load(); !in.outdates(r) {
		problem = r.problem
	}
	if problem == "" {
		return nil
	}
	return a.problem("on the server, run redoubt server protect, which checks again and offers fixes", "a failover may not work: %s", problem)
}

func (l linux) CheckBoot(ctx context.Context, cfg *config.Config, d server.Description, images bootcheck.Images) ([]bootcheck.Problem, error) {
	// Under the units of an earlier version, the daemon cannot see the kernel's modules, so it stops here.
	if unit, err := services.Outdated(ctx, cfg); err != nil {
		return nil, err
	} else if unit != "" {
		return []bootcheck.Problem{{Text: unit + " is missing, or is not what this version of Redoubt installs"}}, nil
	}
	return bootcheck.Server{System: l.System, Description: d, Images: images}.Check(ctx)
}
