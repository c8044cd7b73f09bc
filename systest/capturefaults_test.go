package systest

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

const (
	scratchDir = "/var/lib/libvirt/redoubt-scratch"
	// cutIsOpen is a step at which QEMU copies the guest's overwritten blocks to scratchDir.
	cutIsOpen = "source.capture.opened"
)

// cutFaults strike while the daemon is stopped at a step of a cut. Each leaves the daemon running.
var cutFaults = []struct {
	name   string
	strike func(*captureBed)
}{
	{"kill-redoubtd", func(b *captureBed) {
		b.at.daemon.Kill()
		b.cutEnds()
		b.startDaemon(b.at)
	}},
	{"stop-redoubtd", func(b *captureBed) {
		b.runsOn(b.at)
		b.cutEnds()
		b.must(b.at.daemon.Signal(syscall.SIGCONT))
	}},
	{"kill-libvirtd", func(b *captureBed) {
		b.at.KillLibvirtd()
		b.must(b.at.daemon.Signal(syscall.SIGCONT))
		b.writesWithoutLibvirt()
		b.at.StartLibvirtd()
	}},
}

// Each fault strikes at one random step of a cut, and the scratch file system fills up.
func TestCaptureSparesTheGuest(t *testing.T) {
	b, seed := newCutFaultBed(t, virt.Options{}), newSeed(t)
	t.Logf("seed %d (-judge.seed)", seed)
	steps, rng := cutSteps(), rand.New(rand.NewPCG(seed, 0))
	for _, f := range cutFaults {
		b.survives(steps[rng.IntN(len(steps))], f.name, f.strike)
	}
	b.survives(cutIsOpen, "full-scratch", fillScratch)
}

func TestCaptureSparesTheGuestAtEachStep(t *testing.T) {
	withEachLibvirt(t, func(t *testing.T, o virt.Options) {
		for _, f := range cutFaults {
			t.Run(f.name, func(t *testing.T) {
				b := newCutFaultBed(t, o)
				for _, step := range cutSteps() {
					b.survives(step, f.name, f.strike)
				}
			})
		}
		t.Run("full-scratch", func(t *testing.T) { newCutFaultBed(t, o).survives(cutIsOpen, "full-scratch", fillScratch) })
	})
}

func cutSteps() []string {
	return slices.Concat(crashpoint.SnapshotPoints(), crashpoint.CapturePoints())
}

// newCutFaultBed protects a guest whose scratch files are on a small ext4 file system.
func newCutFaultBed(t *testing.T, o virt.Options) *captureBed {
	b := newCaptureBed(t, 1, o)
	image := b.at.NewDisk("scratch", "raw", 64<<20).Path
	b.at.Run("mke2fs", "-q", "-t", "ext4", "-b", "4096", "-m", "0", image)
	b.at.Run("mount", "--mkdir", "-o", "loop", image, scratchDir)
	b.at.Run("rmdir", scratchDir+"/lost+found")
	b.boot("qcow2", "raw")
	t.Log("longest stall before protection:", b.longestStall())
	b.protect()
	return b
}

// stopAt starts the daemon, calls trigger, and waits until the daemon has suspended itself at a step.
func (b *captureBed) stopAt(step string, trigger func()) {
	b.Helper()
	daemon := b.at.daemon
	daemon.Env = []string{crashpoint.EnvStop + "=" + step}
	b.must(daemon.Start())
	daemon.Env = nil
	trigger()
	b.at.Until(step, func() error {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", daemon.Pid()))
		if b.must(errors.Join(daemon.Check(), err)); !bytes.Contains(stat, []byte(") T ")) {
			return errors.New("the daemon has not stopped")
		}
		return nil
	})
}

// survives stops the daemon at a step of its next cut, and lets a fault strike.
func (b *captureBed) survives(step, fault string, strike func(*captureBed)) {
	b.Helper()
	b.must(b.at.daemon.Stop(patience))
	b.stopAt(step, func() {})
	if step == cutIsOpen && b.noCut() == nil {
		b.Fatal("the test does not recognise an open cut")
	}
	strike(b)
	b.runsOn(b.at)
	b.stillProtected(fmt.Sprintf("%s at %s (longest stall so far %s)", fault, step, b.longestStall()))
}

// noCut returns an error if libvirt, QEMU or the scratch directory has any part of a cut.
func (b *captureBed) noCut() error {
	if job := b.at.Virsh("domjobinfo", vmName); !strings.Contains(job, "None") {
		return fmt.Errorf("libvirt has a job: %s", job)
	}
	if nodes := b.at.Virsh("qemu-monitor-command", vmName, `{"execute":"query-named-block-nodes"}`); strings.Contains(nodes, scratchDir) {
		return errors.New("QEMU has a scratch file open")
	}
	if files := b.at.Run("find", scratchDir, "-ignore_readdir_race", "-type", "f"); files != "" {
		return fmt.Errorf("scratch files are left: %s", files)
	}
	return nil
}

// cutEnds checks that the cut ends, and the guest writes on, without the daemon.
func (b *captureBed) cutEnds() {
	b.Helper()
	b.at.Until("the end of the cut", b.noCut)
	b.runsOn(b.at)
}

// writesWithoutLibvirt watches the raw disk change, because the guest agent is out of reach.
func (b *captureBed) writesWithoutLibvirt() {
	b.Helper()
	var last []byte
	for range 4 {
		b.at.Until("a write of the guest", func() error {
			now, err := os.ReadFile(b.images[1].Path)
			if b.must(err); bytes.Equal(now, last) {
				return errors.New("the disk is unchanged")
			}
			last = now
			return nil
		})
	}
}

// fillScratch fills the scratch file system during a cut, and again before the next one.
func fillScratch(b *captureBed) {
	filler := filepath.Join(scratchDir, "filler")
	fill := func() {
		out, _ := b.at.Command(b.ctx, "env", "LC_ALL=C", "dd", "if=/dev/zero", "of="+filler, "bs=4k", "oflag=append", "conv=notrunc,fsync").CombinedOutput()
		if !bytes.Contains(out, []byte("No space left")) {
			b.Fatalf("the file system is not full: %s", out)
		}
	}
	fill()
	b.at.Shell(vmName, "dd if=/dev/vda of=/dev/vda bs=1M skip=8 seek=8 count=1 conv=fsync") // ballast, which stays the same
	b.runsOn(b.at)
	b.at.Until("the end of the cut", func() error {
		if files := b.at.Run("find", scratchDir, "-ignore_readdir_race", "-type", "f"); files != filler+"\n" {
			return fmt.Errorf("scratch files are left: %s", files)
		}
		return nil
	})
	fill()
	b.must(b.at.daemon.Signal(syscall.SIGCONT))
	b.wait(b.at.daemon, "a warning about the scratch space", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if h := g.GetHealth(); h.GetLevel() == "Normal" || !strings.Contains(h.String(), "scratch") {
			return fmt.Errorf("health is %v", h)
		}
		return nil
	})
	b.runsOn(b.at)
	b.at.Run("rm", filler)
}
