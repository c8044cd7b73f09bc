package services

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// ReportFlag is the flag with which redoubtd runs ReportBoot.
const ReportFlag = "server-report"

const (
	reportPoll = 3 * time.Second
	// reportLinger is how long reports continue after a complete boot, for late addresses and failures.
	reportLinger = time.Minute
	// filePoll is how often a copy with address rules looks for changes in /etc.
	filePoll = 15 * time.Second
)

// ReportBoot tells the runner how far the boot has come, if this computer is a server's copy. It
// returns some time after the boot is complete, which may need an administrator's repair first. A copy
// with address rules never returns, and keeps reporting the files that have a new address.
func ReportBoot(ctx context.Context) error {
	if !(hardware.System{}).IsCopy() {
		return nil
	}
	var files func() []readdress.Mention
	if watcher := (readdress.Machine{}).WatchFiles(); watcher != nil {
		files = pollFiles(ctx, watcher.NewAddressFiles)
	}
	return reportBoot(ctx, observeBoot, files, writeToRunner)
}

// pollFiles searches in the background, so that it delays no report. last returns nil until the first result.
func pollFiles(ctx context.Context, search func() []readdress.Mention) (last func() []readdress.Mention) {
	var found atomic.Pointer[[]readdress.Mention]
	found.Store(new([]readdress.Mention))
	go func() {
		for uptime.Sleep(ctx, filePoll) == nil {
			found.Store(new(search()))
		}
	}()
	return func() []readdress.Mention { return *found.Load() }
}

// reportBoot sends each report that differs from the last one. It tries again after an error,
// because systemd does not answer while it reloads, and returns the last. If files is not nil, the
// reports continue after the boot, but only the files change.
func reportBoot(ctx context.Context, observe func(context.Context) (vm.BootReport, error), files func() []readdress.Mention, send func([]byte) error) error {
	var r vm.BootReport
	var sent []byte
	for unfinished, finished := time.Now(), false; ; {
		var err error
		if !finished {
			r, err = observe(ctx)
		}
		if err != nil || !r.Booted || len(r.LocalMounts)+len(r.NetworkMounts)+len(r.Starting) > 0 {
			unfinished = time.Now()
		}
		if files != nil {
			r.NewAddressFiles = files()
		}
		if line := r.Encode(); err == nil && !bytes.Equal(line, sent) {
			if err = send(line); err == nil {
				sent = line
			}
		}
		if finished = time.Since(unfinished) >= reportLinger; finished && files == nil || uptime.Sleep(ctx, reportPoll) != nil {
			return err
		}
	}
}

// writeToRunner fails if the hypervisor does not provide the port.
func writeToRunner(line []byte) error {
	port, err := os.OpenFile(vm.BootReportDevice, os.O_WRONLY|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	_, err = port.Write(line)
	return errors.Join(err, port.Close())
}

func observeBoot(ctx context.Context) (vm.BootReport, error) {
	// The targets come first, so that a report of a finished boot has all that failed during it.
	shown, err := query(ctx, "show", "--all", "--property=Id,Names,ActiveState,Job,Where,SourcePath,RequiredBy,WantedBy",
		"default.target", "multi-user.target", "emergency.target", "rescue.target", "*.mount")
	failed, failedErr := query(ctx, "list-units", "--state=failed", "--plain", "--no-legend", "--full")
	jobs, jobsErr := listJobs(ctx)
	r := describeBoot(parseUnits(shown), failed, jobs)
	if r.Booted {
		r.AddressProblem = readdress.Machine{}.Problem()
	}
	addresses, _ := net.InterfaceAddrs() // the rest of the report is useful without them
	for _, a := range addresses {
		if ip, ok := a.(*net.IPNet); ok && ip.IP.IsGlobalUnicast() {
			r.Addresses = append(r.Addresses, ip.String())
		}
	}
	return r, errors.Join(err, failedErr, jobsErr)
}

// describeBoot takes the targets and mounts, the list of failed units, and the queue of jobs.
func describeBoot(all units, failed string, jobs []job) (r vm.BootReport) {
	active := func(name string) bool { return all[name]["ActiveState"] == "active" }
	r.Emergency = active("emergency.target") || active("rescue.target")
	// A kernel parameter may have chosen multi-user.target in place of the default.
	r.Booted = active("multi-user.target") && len(jobs) == 0
	for name, u := range all {
		r.Booted = r.Booted || active(name) && slices.Contains(u.related("Names"), "default.target")
		// A mount whose device is missing is inactive rather than failed.
		missing := u["Where"] != "" && u["Job"] == "" && (u["ActiveState"] == "inactive" || u["ActiveState"] == "failed")
		switch requiredBy := u.related("RequiredBy"); {
		case !missing || u["SourcePath"] != "/etc/fstab":
		case slices.Contains(requiredBy, "local-fs.target"):
			r.LocalMounts = append(r.LocalMounts, u["Where"])
		case slices.Contains(requiredBy, "remote-fs.target"):
			r.NetworkMounts = append(r.NetworkMounts, u["Where"])
		case u["WantedBy"] != "":
			r.OptionalMounts = append(r.OptionalMounts, u["Where"])
		}
	}
	for line := range strings.Lines(failed) {
		if f := strings.Fields(line); len(f) > 0 {
			r.Failed = append(r.Failed, f[0])
		}
	}
	for _, j := range jobs {
		if j.running {
			r.Starting = append(r.Starting, j.unit)
		}
	}
	for _, list := range [][]string{r.LocalMounts, r.NetworkMounts, r.OptionalMounts, r.Starting} {
		slices.Sort(list)
	}
	return r
}
