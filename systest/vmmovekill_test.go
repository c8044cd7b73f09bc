package systest

import (
	"errors"
	"flag"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

var moveAll = flag.Bool("move.all", false, "kill each process at each step of a move, not a sample: make vmcrash")

// Each case protects and releases a machine, with a kill at the same step of both.
func TestMoveSurvivesKills(t *testing.T) {
	sample := []string{"copying.redoubt", "copied.redoubtd", "defined.redoubtd", "defined.libvirtd", "ready.qemu", "pivoted.all", "copying.offline",
		"paused.redoubt", "paused.libvirtd", "paused.qemu"}
	b := newHypervisorBed(t)
	for _, step := range crashpoint.MoveSteps() {
		for _, victim := range []string{"redoubt", "redoubtd", "libvirtd", "qemu", "all", "offline"} {
			name := step + "." + victim
			if !*moveAll && !slices.Contains(sample, name) || victim == "offline" && (step == "begun" || step == "paused" || step == "pivoted") {
				continue
			}
			t.Run(name, func(t *testing.T) {
				m := b.within(t).newMoved(virt.Domain{Name: name})
				m.virsh("start", name)
				if step == "paused" {
					m.move("protect", "--no-wait")
				} else {
					m.killDuring("protect", step, victim, "--no-wait")
				}
				if step == "defined" { // only a switch to raw images changes the definition before the pivots
					m.killDuring("release", step, victim, "--format", "raw")
				} else if step != "served" {
					m.killDuring("release", step, victim)
				}
				m.move("release", "--delete-originals", "--yes")
				if left := m.images(); !slices.Equal(left, m.storage()) || strings.Contains(m.on(m.home, "group", "list"), name) {
					t.Errorf("the group is left, or more than the disks: %q", left)
				}
			})
		}
	}
}

// killDuring kills a victim at a step, and has the move finished. The victim "offline" is the
// command, with a machine that is off and then started.
func (m *moved) killDuring(way, step, victim string, flags ...string) {
	daemon := m.site.Source
	startDaemon := func() { m.must(daemon.Start()); m.answers(daemon) }
	id := m.virsh("domid", m.name)
	if victim == "offline" {
		m.virsh("destroy", m.name)
	}
	command := m.haltAt(way, step, flags...)
	if victim != "offline" {
		m.write()
	}
	switch victim {
	case "redoubt":
		command.end(syscall.SIGKILL)
	case "redoubtd": // once behind the command's back, once before its eyes
		daemon.Kill()
		startDaemon()
		m.write()
		m.whole()
		daemon.Kill()
		command.goOn()
		startDaemon()
	case "libvirtd":
		m.home.KillLibvirtd()
		command.goOn()
		m.home.StartLibvirtd()
	case "qemu":
		m.home.KillQEMU(m.name)
		m.startAgain()
	case "all":
		command.end(syscall.SIGKILL)
		m.home.KillLibvirtd()
		m.home.KillQEMU(m.name)
		daemon.Kill()
		startDaemon()
		m.home.StartLibvirtd()
		m.startAgain()
	case "offline":
		command.end(syscall.SIGKILL)
		m.startAgain()
	}
	m.write()
	if command.end(syscall.SIGCONT) > 0 {
		m.Log(&command.said)
	}
	m.write()
	m.whole()
	m.move(way, flags...)
	m.write()
	m.whole()
	spared := victim == "redoubt" || victim == "redoubtd" || victim == "libvirtd"
	if state := m.virsh("domstate", m.name); state != "running" || spared && m.virsh("domid", m.name) != id {
		m.Fatalf("the machine has not run on: it is %s", state)
	}
}

// goOn gives the command a moment to meet what is dead. It may fail, or wait.
func (h *halted) goOn() {
	h.Process.Signal(syscall.SIGCONT)
	select {
	case <-h.ended:
	case <-time.After(time.Second):
	}
}

func (m *moved) startAgain() {
	m.home.Until("the end of QEMU", func() error {
		if state := m.virsh("domstate", m.name); state != "shut off" {
			return errors.New(state)
		}
		return nil
	})
	m.virsh("start", m.name)
}
