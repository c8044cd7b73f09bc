package systest

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

func TestCaptureMovesOnlyChanges(t *testing.T) { moveOnlyChanges(t, virt.Options{}, "raw", "device") }

func TestCaptureMovesOnlyChangesOnEachStorage(t *testing.T) {
	withEachLibvirt(t, func(t *testing.T, o virt.Options) {
		t.Run("qcow2", func(t *testing.T) { moveOnlyChanges(t, o, "qcow2") })
		t.Run("raw-rbd", func(t *testing.T) { moveOnlyChanges(t, o, "raw", "rbd") })
	})
}

// moveOnlyChanges counts the reads of a planned failover, and those that follow the proof of a failback.
func moveOnlyChanges(t *testing.T, o virt.Options, kinds ...string) {
	b := newCaptureBed(t, 1, o)
	home := b.at
	b.protectWithData(kinds[0], kinds...)
	b.changeData()
	b.on(b.node, "failover", "planned", vmName)
	b.movedTo(b.node)
	b.readOnlyChanges("a planned failover")

	b.changeData()
	b.on(b.node, "failover", "commit", vmName)
	b.on(b.node, "reverse", vmName, "--wait")
	failback := make(chan error, 1)
	go func() {
		_, err := b.try(b.node, "failback", vmName)
		failback <- err
	}()
	b.node.Until("the shutdown that follows the proof", func() error { return idle(b.node.Host) })
	b.resetReads()
	b.must(<-failback)
	b.sent.Store(0) // the proof's checksums grow with the data
	b.movedTo(home)
	b.on(home, "verify", vmName, "--changed") // which each new epoch gets anyway
	b.readOnlyChanges("a failback")
}

// An interrupted planned failover leaves the guest running, with its own lifecycle actions.
func TestCaptureSurvivesAnInterruptedShutdown(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	home := b.at
	b.boot("raw", "qcow2")
	b.protect()
	failOver := func() {
		b.runsOn(home)
		b.awaitPoint()
		b.on(home, "verify", vmName)
		b.on(b.node, "failover", "planned", vmName, "--no-wait", "--no-machine")
	}
	cancelAt := func(step string) {
		b.must(home.daemon.Stop(patience))
		b.stopAt(step, failOver)
		b.on(b.node, "failover", "cancel", vmName)
	}
	crash := func() {
		home.daemon.Kill()
		b.startDaemon(home)
	}
	recovers := func(after string) {
		t.Helper()
		home.Until("the recovery from "+after, func() error {
			xml := home.Virsh("dumpxml", vmName)
			restored := strings.Contains(xml, "<on_poweroff>destroy") && !strings.Contains(xml, "urn:redoubt")
			if state := home.Virsh("domstate", vmName); state != "running" || !restored {
				return errors.New(state + xml)
			}
			return nil
		})
		b.runsAt(home)
		b.stillProtected(after)
	}

	cancelAt("home.shutdown.paused")
	crash()
	recovers("a crash with the guest powered off")

	cancelAt("home.shutdown.paused")
	b.must(home.daemon.Signal(syscall.SIGCONT))
	recovers("a cancellation with the guest powered off")

	cancelAt("source.stop.durable")
	home.daemon.Kill()
	b.stopAt("home.start.paused", func() {})
	crash()
	recovers("a cancellation after QEMU's end, and a crash during the start")
}
