// Package doctor finds what keeps a host or node from working, and says how to fix it.
//
// A running daemon checks its own computer (Computer), because only it knows its sandbox, its groups
// and its relays, and a node collects the results of the whole site. The command adds what no daemon
// can report: an invalid configuration file, and a daemon that is down or hangs. It then runs the
// computer's checks itself. Checks change nothing, need no quorum, and each has a time limit.
package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
)

// The levels of a finding. admin/v1/doctor.proto explains them.
const (
	OK      = "ok"
	Note    = "note"
	Warning = "warning"
	Problem = "problem"
)

// The names of the checks.
const (
	Configuration = "configuration"
	Daemon        = "daemon"
	Certificates  = "certificates"
	Ports         = "ports"
	Clocks        = "clocks"
	Versions      = "versions"
	Mounts        = "mounts"
	Space         = "space"
	Libvirt       = "libvirt"
	Proxmox       = "proxmox"
	Tools         = "tools"
	Alerts        = "alerts"
	Encryption    = "encryption"
	Setup         = "setup"
	Health        = "health"
)

// order lists the checks so that causes come before their effects.
var order = []string{Configuration, Daemon, Certificates, Ports, Clocks, Versions, Mounts, Space, Libvirt, Proxmox, Tools, Alerts, Encryption, Setup, Health}

var levels = []string{Problem, Warning, Note, OK}

// Findings are the results of checks.
type Findings []*adminv1.Finding

// Found returns one finding.
func Found(check, level, text, fix string) Findings {
	return Findings{{Check: check, Level: level, Text: text, Fix: fix}}
}

// Passed returns the finding of a check that found nothing wrong.
func Passed(check, format string, v ...any) Findings {
	return Found(check, OK, fmt.Sprintf(format, v...), "")
}

// Failed returns an error as a finding. fix is used if the error has no hint.
func Failed(check, level string, err error, fix string) Findings {
	return Found(check, level, errtext.Describe(err), cmp.Or(redoubt.Hint(err), fix))
}

// On records that the findings were made on a host, and returns them.
func (fs Findings) On(host string) Findings {
	for _, f := range fs {
		f.Hosts = []string{host}
	}
	return fs
}

// Count returns how many findings have a level.
func (fs Findings) Count(level string) (n int) {
	for _, f := range fs {
		if f.Level == level {
			n++
		}
	}
	return n
}

// Merged joins the findings that differ only in their hosts, groups and fixes, and sorts them by
// check and then by level. It reuses the findings of fs.
func (fs Findings) Merged() (out Findings) {
	type key struct{ check, level, text string }
	first := map[key]*adminv1.Finding{}
	for _, f := range fs {
		k := key{f.Check, f.Level, f.Text}
		if same, ok := first[k]; ok {
			same.Hosts, same.Groups = append(same.Hosts, f.Hosts...), append(same.Groups, f.Groups...)
			continue
		}
		first[k], out = f, append(out, f)
	}
	for _, f := range out {
		slices.Sort(f.Hosts)
		slices.Sort(f.Groups)
		f.Hosts, f.Groups = slices.Compact(f.Hosts), slices.Compact(f.Groups)
	}
	slices.SortStableFunc(out, func(a, b *adminv1.Finding) int {
		return cmp.Or(cmp.Compare(rank(order, a.Check), rank(order, b.Check)), strings.Compare(a.Check, b.Check), cmp.Compare(rank(levels, a.Level), rank(levels, b.Level)))
	})
	return out
}

// rank puts the names of a newer version last.
func rank(names []string, name string) int {
	if i := slices.Index(names, name); i >= 0 {
		return i
	}
	return len(names)
}

// Check is a part of a diagnosis that can hang independently of the others.
type Check struct {
	Name    string
	Subject string        // what it examines, for the finding that it has not finished
	Limit   time.Duration // 0 means 5 seconds
	Run     func(context.Context) Findings
}

const (
	defaultLimit = 5 * time.Second
	// grace lets a check that honours its context report its own timeout.
	grace = time.Second
	// maxRunning bounds the runs of one check, because one that hangs in the kernel keeps its thread.
	maxRunning = 16
)

// Runner runs checks. Its zero value is ready, and it is safe for concurrent use.
type Runner struct {
	mu      sync.Mutex
	running map[[2]string]int // by name and subject
}

// Run runs all checks at once. A check that exceeds its limit is abandoned and reported.
func (r *Runner) Run(ctx context.Context, checks ...Check) Findings {
	results := make([]Findings, len(checks))
	var wg sync.WaitGroup
	for i, c := range checks {
		wg.Go(func() { results[i] = r.runOne(ctx, c) })
	}
	wg.Wait()
	return slices.Concat(results...)
}

func (r *Runner) runOne(ctx context.Context, c Check) Findings {
	limit := cmp.Or(c.Limit, defaultLimit)
	stuck := Found(c.Name, Problem, fmt.Sprintf("the check of %s did not finish within %s", c.Subject, limit),
		"look for a disk or a network file system that does not respond (dmesg, findmnt), and for an overloaded computer")
	if r.count(c, 1) > maxRunning {
		r.count(c, -1)
		return stuck
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	done := make(chan Findings, 1)
	go func() {
		defer r.count(c, -1)
		done <- c.Run(limited)
	}()
	select {
	case found := <-done:
		return found
	case <-time.After(limit + grace):
	case <-ctx.Done():
	}
	return stuck
}

// count changes the number of unfinished runs of a check, and returns it.
func (r *Runner) count(c Check, change int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running == nil {
		r.running = map[[2]string]int{}
	}
	k := [2]string{c.Name, c.Subject}
	n := r.running[k] + change
	if r.running[k] = n; n == 0 {
		delete(r.running, k)
	}
	return n
}
