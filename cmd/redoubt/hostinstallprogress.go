package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/install/push"
)

// installProgress prints a line for each host that has ended. Below them, on a
// terminal, each host under way has a line that changes; elsewhere each step is a line.
type installProgress struct {
	out, err io.Writer
	hosts    []string
	width    int // of the longest host
	protects bool
	vmOf     func(host string) string // nil unless the hosts come from vCenter
	screen   unix.Winsize             // zero: no terminal

	mu    sync.Mutex
	steps map[string]push.Step // of the hosts under way
	drawn int                  // lines
}

func newInstallProgress(a *app, hosts []string, protects bool) *installProgress {
	p := &installProgress{out: a.out, err: a.err, hosts: hosts, protects: protects, steps: map[string]push.Step{}}
	if a.json {
		p.out, p.err = io.Discard, io.Discard
	}
	for _, h := range hosts {
		p.width = max(p.width, len(h))
	}
	// Not behind a pipe: tee would write into the lines that are erased.
	if f, ok := terminalOf(p.out); ok && a.interactive() && os.Getenv("TERM") != "dumb" {
		if size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ); err == nil {
			p.screen = *size
		}
	}
	return p
}

func (p *installProgress) begin(host string, s push.Step) {
	p.redraw(func() {
		p.steps[host] = s
		if p.screen.Row == 0 {
			fmt.Fprintln(p.err, p.line(host, "%s ...", s))
		}
	})
}

func (p *installProgress) end(r push.Result) {
	say := func(format string, v ...any) { fmt.Fprintln(p.out, p.line(r.Host, format, v...)) }
	p.redraw(func() {
		delete(p.steps, r.Host)
		switch {
		case r.Skipped:
			say("skipped%s: %s", p.vm(r.Host), r.Failure.Message)
		case r.Failure != nil:
			say("FAILED at step %s: %s", r.Step, r.Failure.Message)
			if r.Failure.Hint != "" {
				say("hint: %s", r.Failure.Hint)
			}
		case r.Planned != nil:
			var steps []string
			for _, s := range r.Planned {
				steps = append(steps, string(s))
			}
			say("would %s%s: %s, %s", strings.Join(steps, ", "), p.vm(r.Host), r.System, r.Arch)
		case p.protects:
			say("protected: version %s on %s, %s", r.Version, r.System, r.Arch)
		default:
			say("joined: version %s on %s, %s", r.Version, r.System, r.Arch)
		}
		for _, w := range r.Warnings {
			say("warning: %s", w)
		}
	})
}

// vm names the VM of a host, if it has one, because an address alone is hard to recognise.
func (p *installProgress) vm(host string) string {
	if p.vmOf == nil {
		return ""
	}
	return " (VM " + p.vmOf(host) + ")"
}

// redraw takes the lines of the hosts under way off the terminal while change runs.
func (p *installProgress) redraw(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.drawn > 0 {
		fmt.Fprintf(raw(p.err), "\r\x1b[%dA\x1b[J", p.drawn)
	}
	p.drawn = 0
	change()
	for _, host := range p.hosts {
		if s, ok := p.steps[host]; ok && p.drawn+1 < int(p.screen.Row) {
			fmt.Fprintf(p.err, "%.*s\n", p.screen.Col, p.line(host, "%s ...", s))
			p.drawn++
		}
	}
}

func (p *installProgress) line(host, format string, v ...any) string {
	return fmt.Sprintf("%-*s  %s", p.width, host, fmt.Sprintf(format, v...))
}
