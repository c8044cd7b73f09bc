package snapshot

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
)

// cutProxmoxOnce is the program that stands in for the daemon. With the action "die" it leaves the cut open.
func cutProxmoxOnce(root, since, action string) error {
	c, err := proxmoxAt(root).Cut(context.Background(), since, proxmoxDisks)
	if err != nil {
		return nil // its holder has been killed
	}
	if action == "die" {
		return syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}
	return c.Close()
}

func TestProxmoxCutsSurviveCrashes(t *testing.T) {
	b := newPVEBed(t)
	b.start()
	trigger := b.root + "/crash"
	t.Setenv(crashpoint.EnvFile, trigger)
	arm := func(point string) { b.must(os.WriteFile(trigger, []byte(point), 0o600)) }
	crashed := func() error {
		if _, err := os.Stat(trigger); err == nil {
			return errors.New("the crash point was not reached")
		}
		return nil
	}
	// No guard starts while the test has its lock.
	guard, err := openGuardLock(b.p.o.RunDir)
	b.must(err)
	defer guard.Close()
	setGuardLock := func(kind int16) {
		_, err := guardLock(guard, unix.F_OFD_SETLK, kind)
		b.must(err)
	}
	setGuardLock(unix.F_WRLCK)
	id := b.finish(b.cut(""))
	// Each fault must leave nothing behind, and lose no change.
	survive := func(name string, fault func()) {
		t.Log(name)
		b.write(block(0), 1)
		fault()
		b.awaitEnded()
		b.wantRestored()
		b.write(block(cluster), 2)
		id = b.finish(b.wantChanges(b.cut(id), true, block(0), block(cluster)))
	}
	killAllAt := func(point string) {
		arm(point)
		daemon := exec.CommandContext(t.Context(), os.Args[0], b.root, id, "close")
		b.must(daemon.Start())
		b.until(point, crashed)
		_, _ = daemon.Process.Kill(), daemon.Wait()
	}
	survive("the daemon is killed", func() {
		var exit *exec.ExitError
		if err := exec.Command(os.Args[0], b.root, id, "die").Run(); !errors.As(err, &exit) || exit.Exited() {
			t.Fatal("the daemon has ended with", err)
		}
	})
	for _, point := range crashpoint.ProxmoxPoints() {
		survive("all processes are killed at "+point, func() {
			killAllAt(point)
			setGuardLock(unix.F_UNLCK)
			b.run(os.Args[0], "--"+GuardFlag, b.p.o.RunDir) // as systemd does after the daemon's end
			setGuardLock(unix.F_WRLCK)
		})
	}
	survive("a migration takes the lock before the guard", func() {
		killAllAt("proxmox.exported")
		defer b.unlock(b.lock())
		b.configure("lock: migrate")
		defer b.configure("")
		setGuardLock(unix.F_UNLCK)
		b.run(os.Args[0], "--"+GuardFlag, b.p.o.RunDir)
		setGuardLock(unix.F_WRLCK)
	})
	survive("the run directory is lost too", func() {
		killAllAt("proxmox.exported")
		b.unlock(b.lock())
		for _, r := range b.p.openCuts() {
			b.must(r.remove())
		}
		b.finish(b.cut(id))
	})
	setGuardLock(unix.F_UNLCK)
	for _, point := range []string{"proxmox.inserted", "proxmox.closing"} {
		survive("the holder is killed at "+point, func() {
			arm(point)
			if c, err := b.p.Cut(t.Context(), id, b.names); err == nil {
				b.finish(c)
			}
			b.must(crashed())
		})
	}
	survive("the daemon gives up", func() {
		ctx, cancel := context.WithTimeout(t.Context(), cutGap+rand.N(100*time.Millisecond))
		defer cancel()
		if c, err := b.p.Cut(ctx, id, b.names); err == nil {
			b.finish(c)
		}
	})
	t.Log("the daemon leaves the guest frozen")
	agent, err := net.Listen("unix", b.root+"/run/qemu-server/"+testVMID+".qga")
	b.must(err)
	defer agent.Close()
	done, err := b.p.GuardFreeze(t.Context(), testVMID)
	b.must(err)
	done(false)
	for b.serveAgent(agent) != "guest-fsfreeze-thaw" { // the guard tries again if the test is slow
	}
	b.awaitEnded()

	t.Log("QEMU is killed")
	c := b.cut(id)
	b.kill()
	if c.Disk("scsi0").ReadAt(make([]byte, 512), 0) == nil {
		t.Fatal("the cut can still be read")
	}
	b.finish(c)
}

// serveAgent answers one client of the guest agent, and returns its last command.
func (b *pveBed) serveAgent(l net.Listener) string {
	conn, err := l.Accept()
	b.must(err)
	defer conn.Close()
	var request struct {
		Execute   string
		Arguments struct{ ID int }
	}
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		b.must(json.Unmarshal(bytes.TrimPrefix(lines.Bytes(), []byte{0xff}), &request))
		_, _ = fmt.Fprintf(conn, "{\"return\": %d}\n", request.Arguments.ID)
	}
	return request.Execute
}

func TestProxmoxGuestOutlastsScratchSpace(t *testing.T) {
	b := newPVEBed(t)
	const size = 48 << 20
	b.names = []string{"virtio1"}
	b.must(os.Truncate(b.images+"/virtio1", size))
	mounter := exec.Command("unshare", "--mount", "sh", "-c", `mount --mkdir -t tmpfs -o size=40M test "$0" && echo && cat`, b.p.o.ScratchDir)
	in, err := mounter.StdinPipe()
	b.must(err)
	out, err := mounter.StdoutPipe()
	b.must(errors.Join(err, mounter.Start()))
	defer func() { _, _ = in.Close(), mounter.Wait() }()
	_, err = bufio.NewReader(out).ReadString('\n')
	b.must(err)
	small := fmt.Sprintf("/proc/%d/root%s", mounter.Process.Pid, b.p.o.ScratchDir)
	b.p.o.ScratchDir = small + "/scratch"

	b.start()
	all := redoubt.Extent{Len: size}
	b.write(all, 1)
	c := b.cut("")
	b.write(all, 2)
	if err := c.Disk("virtio1").ReadAt(make([]byte, 512), 0); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Fatal("a read of a broken cut returned", err)
	}
	id := b.finish(c)
	b.wantRestored()
	c = b.wantChanges(b.cut(id), true, all)
	b.wantData(c, all, 2)

	t.Log("another program fills the file system")
	b.must(os.WriteFile(small+"/other", make([]byte, 39<<20), 0o600))
	b.awaitEnded()
	b.finish(c)
	if err := b.refusal(t.Context(), id); redoubt.Hint(err) != scratchHint {
		t.Fatal("a cut without scratch space returned", err)
	}
	b.wantRestored()
}

// QEMU lets the guest overtake a read that began before the cut broke, and returns the new data.
func TestProxmoxCutsFailOvertakenReads(t *testing.T) {
	b := newPVEBed(t)
	b.names = []string{"virtio1"}
	b.start()
	const unreadable, held = 1 << 20, 2 << 20
	b.write(block(unreadable), 1)
	b.must(b.qmp("blockdev-add", object{"driver": "blkdebug", "node-name": "debug", "image": "e-virtio1",
		"inject-error": []object{{"event": "read_aio", "sector": unreadable / 512, "iotype": "read"}}}))
	b.must(b.qmp("blockdev-reopen", object{"options": []object{{"driver": "raw", "node-name": "f-virtio1", "file": "debug"}}}))
	c := b.cut("")
	b.io("break read_aio held")
	p, read := make([]byte, 512), make(chan error)
	go func() { read <- c.Disk("virtio1").ReadAt(p, held) }()
	b.io("wait_break held")
	b.write(block(unreadable), 2)
	b.write(block(held), 2)
	b.io("resume held")
	if err := <-read; !errors.Is(err, errBroken) {
		t.Fatalf("the read returned %d and %v", p[0], err)
	}
	b.finish(c)
}
