package snapshot

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

var libvirtKills = flag.Int("kills", 3, "how often libvirtd is killed at a random moment of a cut")

// cutOnce is the program that stands in for the daemon.
func cutOnce(socket, id, runDir, scratchDir, since string) {
	m := New(Options{Libvirt: libvirt.New(socket), UUID: uuid.MustParse(id), RunDir: runDir, ScratchDir: scratchDir})
	if c, err := m.Cut(context.Background(), since, []string{"vda", "vdb"}); err == nil {
		c.Close()
	}
}

// daemonAt returns a process that has stopped at a crash point.
func (b *bed) daemonAt(point, since string) *exec.Cmd {
	o := b.m.o
	cmd := exec.CommandContext(b.Context(), os.Args[0], o.Libvirt.Sockets()[0], o.UUID.String(), o.RunDir, o.ScratchDir, since)
	cmd.Env = append(os.Environ(), crashpoint.EnvStop+"="+point)
	b.must(cmd.Start())
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(cmd.Process.Pid, &status, syscall.WUNTRACED, nil); !status.Stopped() {
		b.Fatalf("%s was not reached: %v", point, err)
	}
	return cmd
}

func TestGuardEndsCuts(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		b := newBed(t, h, h.NewDisk("a", "qcow2", diskSize), h.NewDisk("b", "raw", diskSize))
		b.start()
		id := b.finish(b.cut(""))
		// Each fault must leave nothing behind, and lose no change.
		survive := func(name string, fault func()) {
			t.Log(name)
			b.write(block(0), 1)
			fault()
			b.awaitClean()
			b.write(block(1<<20), 2)
			id = b.finish(b.wantChanges(b.cut(id), true, block(0), block(1<<20)))
		}
		for _, point := range crashpoint.SnapshotPoints() {
			survive("the daemon and libvirtd are killed at "+point, func() {
				daemon := b.daemonAt(point, id)
				h.KillLibvirtd()
				b.must(daemon.Process.Kill())
				_ = daemon.Wait()
				h.StartLibvirtd()
			})
		}
		for range *libvirtKills {
			began := time.Now()
			id = b.finish(b.cut(id))
			delay := rand.N(time.Since(began))
			survive(fmt.Sprint("libvirtd is killed after ", delay), func() {
				daemon := b.daemonAt("snapshot.tracking", id)
				b.must(daemon.Process.Signal(syscall.SIGCONT))
				time.Sleep(delay)
				h.KillLibvirtd()
				h.StartLibvirtd()
				b.must(daemon.Wait())
			})
		}
		survive("a cut is overdue", func() {
			c := b.cut(id)
			b.awaitClean()
			<-c.Yield()
			if c.Disk("vda").ReadAt(make([]byte, 512), 0) == nil {
				t.Fatal("a cut that has ended can be read")
			}
			b.finish(c)
		})
	})
}

// QEMU overwrites more than the scratch file system holds, while libvirt cannot end the cut.
func TestWritesOutgrowScratchSpace(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		const size, step = headroom * 3 / 2, 4 << 20
		mount := func(dir string, size int) {
			h.Run("mount", "--mkdir", "-t", "tmpfs", "-o", fmt.Sprint("size=", size), "test", filepath.Join(h.Dir, dir))
		}
		mount("images", size)
		mount("scratch", headroom/2)
		disk := h.NewDisk("images/a", "raw", size)
		h.Run("qemu-img", "bench", "-w", "-f", "raw", "--pattern=1", "-d1", fmt.Sprint("-s", step), fmt.Sprint("-c", size/step), disk.Path)
		b := newBed(t, h, disk)
		// The test reaches the host's mount through a link that the host has covered with another.
		dir := filepath.Join(h.Dir, "images", "link")
		b.must(errors.Join(os.Symlink(h.Path(b.m.o.ScratchDir), dir), os.Symlink(b.m.o.ScratchDir, h.Path(dir))))
		b.m.o.ScratchDir = dir
		qmp := b.startWithMonitor()

		if _, err := b.m.Cut(t.Context(), "", b.names); !errors.Is(err, syscall.ENOSPC) {
			t.Fatal("a cut without room returned", err)
		}
		b.awaitClean()
		h.Run("mount", "-o", fmt.Sprint("remount,size=", headroom*9/8), filepath.Join(h.Dir, "scratch"))
		// On a loaded machine, reserving the space in tmpfs can take longer than the guard allows.
		cut := func(since string) (c capture.Cut) {
			h.Until("a cut", func() (err error) {
				if c, err = b.m.Cut(t.Context(), since, b.names); !errors.Is(err, capture.ErrBusy) {
					b.must(err)
				}
				return err
			})
			return c
		}
		c := cut("")
		h.KillLibvirtd()

		image, err := os.Open(h.Path(disk.Path))
		b.must(err)
		defer image.Close()
		p := make([]byte, step)
		for off := uint64(0); off < size; off += step {
			b.must(qmp("human-monitor-command", object{"command-line": writeCommand(0, redoubt.Extent{Off: off, Len: step}, 2)}))
			if _, err := image.ReadAt(p, int64(off)); err != nil || bytes.Count(p, []byte{2}) != step {
				t.Fatalf("the write at %d MiB has failed (%v)", off>>20, err)
			}
		}
		if c.Disk("vda").ReadAt(p, 0) == nil {
			t.Fatal("a cut that has lost its data can be read")
		}
		h.StartLibvirtd()
		b.awaitClean()
		b.finish(b.wantChanges(cut(b.finish(c)), true, redoubt.Extent{Len: size}))
	})
}

// libvirt survives cuts that are abandoned while their job begins.
func TestCutsAbandonedAtTheirStart(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		b := newBed(t, h, h.NewDisk("a", "qcow2", diskSize), h.NewDisk("b", "raw", diskSize))
		b.start()
		b.finish(b.cut(""))
		began := time.Now()
		c := b.cut("")
		took := time.Since(began)
		b.finish(c)
		const steps = 20
		for i := range steps {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(took*time.Duration(i)/steps, cancel)
			if c, err := b.m.Cut(ctx, "", b.names); err == nil {
				b.must(c.Close())
			}
			cancel()
			if len(b.m.openCuts()) > 0 {
				t.Fatal("a cancelled Cut has returned before its job ended")
			}
		}
		b.awaitClean()
		b.finish(b.cut(""))
	})
}

// A lookup is interrupted ever later, as by a stop of the daemon. Callers use any domain that it returns.
func TestInterruptedLookupReturnsNoDomain(t *testing.T) {
	b := newBed(t, virt.NewHostWith(t, virt.Options{SharedLoopback: true}))
	b.start()
	for limit, found := time.Millisecond, 0; found < 100; limit += limit / 200 {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		d, err := b.m.o.Libvirt.Find(ctx, b.m.o.UUID)
		if cancel(); err == nil {
			found++
		} else if d != nil || limit > virt.Patience {
			t.Fatalf("Find returned a domain: %t, and the error %v", d != nil, err)
		}
	}
}

// QEMU reads the lost part of a truncated scratch file as zeros.
func TestCutNoticesAnEmptiedScratchFile(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		b := newBed(t, h, h.NewDisk("a", "raw", diskSize))
		b.start()
		b.write(block(0), 1)
		c := b.cut("")
		b.write(block(0), 2)
		for _, mishap := range []string{"truncate --size=0", "rm -f"} {
			h.Run("sh", "-c", `find "$0" -type f -exec `+mishap+` {} +`, b.m.o.ScratchDir)
			if c.Disk("vda").ReadAt(make([]byte, block(0).Len), block(0).Off) == nil {
				t.Error("the cut can be read after", mishap)
			}
		}
		b.must(c.Close())
	})
}
