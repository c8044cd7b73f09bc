package agent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/disk/lio"
	"github.com/redoubt-dr/redoubt/systest/guest"
)

const admitted = "Total size:33554432"

// The agent with a real kernel and real initiators. The test runs itself in a guest, before and after a power cut.
func TestAgentInGuest(t *testing.T) {
	switch os.Getenv(roleVariable) {
	case "first-boot":
		for _, step := range []struct {
			name string
			run  func(*rig)
		}{
			{"modules", missingModules}, {"access", access}, {"other targets", otherTargets}, {"restarts", restarts}, {"udev", hiddenFromUdev},
			{"other users", otherUsers}, {"stall", stall}, {"reservations", reserve},
		} {
			t.Run(step.name, func(t *testing.T) { step.run(newRig(t)) })
		}
		return
	case "second-boot":
		reservedAfterPowerCut(newRig(t))
		return
	}
	dir, err := os.MkdirTemp("", "lio") // short enough for a socket
	check(err)
	defer os.RemoveAll(dir)
	self, err := os.Executable()
	check(err)
	disk := filepath.Join(dir, "disk")
	if out, err := exec.Command("mke2fs", "-q", "-t", "ext4", disk, "16M").CombinedOutput(); err != nil {
		t.Fatalf("mke2fs: %v: %s", err, out)
	}
	for _, boot := range []string{"first-boot", "second-boot"} {
		ctx, cancel := context.WithTimeout(t.Context(), 25*time.Minute)
		defer cancel()
		vm, err := guest.BootISCSI(ctx, dir, guest.Contents{Programs: []string{"bin/udevadm", "lib/udev/rules.d/60-persistent-storage.rules"}, Files: map[string]string{"bin/test-agent": self}},
			"", "-drive", "if=virtio,format=raw,file="+disk)
		if errors.Is(err, guest.ErrNoPackages) {
			t.Skip(err)
		}
		check(err)
		// Without the periodic commits of ext4, only what was synced survives.
		out, err := vm.Run(ctx, "mkdir -p /var/target && mount -t ext4 -o commit=3600 /dev/vda /var/target && echo 0 >/proc/sys/vm/dirty_writeback_centisecs && "+
			"set -o pipefail && "+roleVariable+"="+boot+" test-agent -test.v -test.run '^TestAgentInGuest$' </dev/null 2>&1 | tee /dev/console")
		vm.Kill()
		if err != nil {
			t.Fatalf("%s has failed (%v):\n%s", boot, ctx.Err(), vm.Console())
		}
		t.Log("\n| " + strings.ReplaceAll(out, "\n", "\n| "))
	}
}

func missingModules(r *rig) {
	kill(r.agent)
	r.sh("cd /sys/kernel/config/target; rmdir iscsi; rmmod nbd target_core_iblock iscsi_target_mod target_core_mod")
	r.startAgent()
	s, _ := r.disk("modules")
	for _, module := range []string{"target_core_mod", "iscsi_target_mod", "target_core_iblock", "nbd"} {
		r.has(fmt.Sprint(Client{}.Check(r.Context())), module)
		r.has(r.sync(s)[0].Error, module)
		r.sh("insmod /$(grep /" + module + ".ko /modules)")
	}
	r.ready(s)
}

func access(r *rig) {
	s, _ := r.disk("access")
	r.ready(s)
	const stranger = "iqn.2026-01.test:stranger"
	r.has(capacity(alice, secret, s), admitted)
	r.has(capacity(alice, "incorrect-secret", s), "Authentication failure")
	r.has(capacity(alice, "", s), "Authentication failure")
	r.has(capacity(stranger, secret, s), "Authorization failure")
	r.has(r.sh("iscsi-ls -i "+alice+" iscsi://"+portal), s.Target)
	r.lacks(r.sh("iscsi-ls -i "+stranger+" iscsi://"+portal), s.Target)

	a, _ := r.login(alice, s)
	r.login(bob, s)
	r.sh(write(a) + "; blkdiscard " + a + "; dd if=" + a + " bs=1M count=1 iflag=direct | cmp -n 1048576 - /dev/zero")
	r.has(r.sh("cat /sys/block/"+filepath.Base(a)+"/queue/write_cache"), "write back")
	s.Initiators = []Initiator{{alice, "another-secret-1"}}
	if got := r.ready(s)[0].Sessions; !slices.Equal(got, []Session{{alice, "127.0.0.1"}}) {
		r.Errorf("sessions after bob was removed: %v", got)
	}
	r.has(capacity(bob, secret, s), "Authorization failure")
	r.has(capacity(alice, secret, s), "Authentication failure")
	s.NoCHAP, s.Portal = true, netip.MustParseAddrPort("[::1]:3261")
	r.ready(s)
	r.has(capacity(alice, "", s), admitted)
	r.has(capacity(stranger, "", s), "Authorization failure")
	s.NoCHAP, s.WriteThrough, s.Portal = false, true, netip.MustParseAddrPort(portal)
	r.has(attribute(r.device(s), "backend"), "write-through")
	r.has(capacity(alice, "", s), "Authentication failure")

	s.Export = "data@0"
	r.has(r.sync(s)[0].Error, "has ended")
	r.lacks(capacity(alice, "another-secret-1", s), admitted)
}

func otherTargets(r *rig) {
	other := Share{Target: "iqn.2026-01.test:other", Portal: netip.MustParseAddrPort(portal)}
	r.sh("truncate -s 32M /tmp/other; iscsi_export " + other.Target + " /tmp/other " + portal + " " + alice)
	device := r.sh("iscsi_login " + alice + " " + other.Target + " " + portal)
	const describe = "cd /sys/kernel/config/target; find . | sort; grep -r . iscsi/discovery_auth iscsi/*/*/attrib iscsi/*/*/enable; grep 'Session ID' iscsi/*/*/acls/*/info"
	before := r.sh(describe)
	s, _ := r.disk("beside")
	r.ready(s)
	r.has(capacity(alice, secret, s), admitted)
	s.Portal = netip.MustParseAddrPort("0.0.0.0:3260")
	r.has(r.sync(s)[0].Hint, "--portal")
	kill(r.agent)
	r.startAgent()
	if list, err := (Client{Owner: "another daemon"}).Sync(r.Context(), []Share{s}, maxWait); err != nil || !strings.Contains(list[0].Error, "another daemon") {
		r.Errorf("another daemon got %v, %v", list, err)
	}
	if list := r.sync(other); len(list) != 1 || list[0].State != Failed {
		r.Errorf("a list with a foreign target got %v", list)
	}
	if after := r.sh(describe); after != before {
		r.Errorf("configfs had\n%s\nand has\n%s", before, after)
	}
	r.sh(write(device) + "; iscsi_logout " + alice + " " + other.Target)
	r.has(capacity(alice, "", other), admitted)
	r.await("the kernel has deleted the devices", func() bool {
		left, _ := filepath.Glob("/sys/block/" + devicePattern)
		return len(left) == 0
	})
}

// One session outlasts crashes of the agent and the daemon, and sees the disk grow.
func restarts(r *rig) {
	s, server := r.disk("restarts")
	nbd := r.device(s)
	device, logout := r.login(alice, s)
	kill(r.agent)
	r.sh(write(device))
	r.startAgent()
	if got := r.ready(s)[0]; deviceOf(s) != nbd || len(got.Sessions) != 1 {
		r.Errorf("%s was adopted as %+v", nbd, got)
	}
	kill(server)
	written := make(chan error)
	go func() {
		_, err := try("%s", write(device))
		written <- err
	}()
	_, server = r.disk("restarts")
	check(<-written)

	check(server.Process.Signal(syscall.SIGUSR1))
	s.Size *= 2
	r.await("the LUN has grown", func() bool {
		r.ready(s)
		return strings.Contains(capacity(bob, secret, s), "Total size:67108864")
	})
	r.sh("echo 1 >/sys/block/" + filepath.Base(device) + "/device/rescan; dd if=/tmp/data of=" + device + " bs=1M seek=63 oflag=direct; " + write(device))
	logout()

	// Another program deletes the target, as targetcli's unit does, restores it, or detaches the device.
	check(lio.Target(s.Target).Remove())
	r.ready(s)
	r.has(capacity(bob, secret, s), "Total size")
	for _, restart := range []bool{false, true} {
		// targetcli restores a saved target under another adapter, and without the agent's note.
		if restart {
			kill(r.agent)
		}
		check(lio.Target(s.Target).Remove())
		r.sh(fmt.Sprintf("d=/sys/kernel/config/target/core/iblock_7/%s; mkdir -p $d; printf udev_path=%s >$d/control; printf %[2]s >$d/udev_path; echo 1 >$d/enable", s.Target, nbd))
		if restart {
			r.startAgent()
		}
		nbd = r.device(s)
		r.has(capacity(bob, secret, s), "Total size")
		r.lacks(r.sh("ls /sys/kernel/config/target/core | xargs -n1 printf '%s;'"), "iblock_7;")
	}
	check(blockdev.DetachForce(nbd))
	r.await("the disk is attached again", func() bool {
		r.sync(s)
		_, err := try("dd if=%s of=/dev/null count=1 iflag=direct", r.device(s))
		return err == nil
	})
}

func hiddenFromUdev(r *rig) {
	r.sh("ln -s udevadm /bin/systemd-udevd; systemd-udevd --daemon </dev/null >/dev/null 2>&1")
	defer r.sh("udevadm control --exit")
	// A partition that starts at 1 MiB has a file system with a label.
	r.sh(`truncate -s 8M /tmp/part; mke2fs -F -L shared /tmp/part; dd if=/tmp/part of=/tmp/udev.img bs=1M seek=1
		printf '\203\0\0\0\0\10\0\0\0\100\0\0' | dd of=/tmp/udev.img bs=1 seek=450 conv=notrunc; printf '\125\252' | dd of=/tmp/udev.img bs=1 seek=510 conv=notrunc`)
	s, _ := r.disk("udev")
	partition := r.device(s) + "p1"
	r.lacks(r.sh("udevadm settle; udevadm info "+partition), "ID_FS_LABEL")
	out, _ := try("mount -t ext4 %s /mnt", partition)
	r.has(out, "busy")
	device, _ := r.login(alice, s) // The initiator's udev does find the label.
	r.await("udev has read the label", func() bool {
		out, _ := try("udevadm info %s1", device)
		return strings.Contains(out, "ID_FS_LABEL=shared")
	})
}

// A daemon that is not root gets neither root's disks nor a privileged port.
func otherUsers(r *rig) {
	s, _ := r.disk("root")
	check(os.Chmod(DefaultSocket, 0o666))
	asNobody := func() string {
		check(syscall.Seteuid(65534))
		defer func() { check(syscall.Seteuid(0)) }()
		for {
			list, err := Client{Owner: "test"}.Sync(r.Context(), []Share{s}, maxWait)
			if check(err); list[0].State != Starting {
				return list[0].Error
			}
		}
	}
	r.has(asNobody(), "served by user 0")
	s.Portal = netip.MustParseAddrPort("127.0.0.1:860")
	r.has(asNobody(), "use portal")
}

func stall(r *rig) {
	healthy, _ := r.disk("healthy")
	stalled, server := r.disk("stalled")
	r.ready(healthy, stalled)
	device, _ := r.login(alice, stalled)
	freeze := func() chan error {
		check(server.Process.Signal(syscall.SIGSTOP))
		r.await("the server has stopped", func() bool {
			return !strings.ContainsAny(r.sh(fmt.Sprintf("cut -d' ' -f3 /proc/%d/task/*/stat", server.Process.Pid)), "RSD")
		})
		written := make(chan error, 1)
		go func() { // more than fits into a socket's usual buffer
			_, err := try("dd if=/dev/zero of=%s bs=8M count=1 oflag=direct", device)
			written <- err
		}()
		return written
	}

	r.sh("echo 600 | tee /sys/class/iscsi_session/*/recovery_tmo")
	written := freeze()
	r.await("the stall is reported", func() bool {
		list, err := Client{Owner: "test"}.Sync(r.Context(), []Share{healthy, stalled}, 0)
		check(err)
		return list[1].State == Failed
	})
	r.await("logins to the stalled share are refused", func() bool { return strings.Contains(capacity(bob, secret, stalled), "Service unavailable") })
	r.has(capacity(alice, secret, healthy), admitted)
	check(server.Process.Signal(syscall.SIGCONT))
	r.ready(healthy, stalled)
	nbd := deviceOf(stalled)
	check(<-written)

	// An agent that has no copy of the device's socket removes the share while it is stalled.
	kill(r.agent)
	freeze()
	r.await("requests wait", func() bool { return strings.Fields(attribute(nbd, "inflight"))[1] != "0" })
	r.startAgent()
	if list := r.sync(healthy); len(list) != 1 || attached(nbd) {
		r.Errorf("after the removal: %v", list)
	}
	r.has(capacity(alice, secret, healthy), admitted)
}

func (r *rig) wantReserved(s Share) {
	r.Helper()
	device, logout := r.login(bob, s)
	defer logout()
	r.has(r.sh("sg_persist -r "+device), "Key=0xa11ce")
	if _, err := try("%s", write(device)); err == nil {
		r.Error("bob wrote in spite of alice's reservation")
	}
}

// reserve does not ask for the reservation to be saved.
func reserve(r *rig) {
	s, _ := r.disk("reserved")
	r.ready(s)
	device, logout := r.login(alice, s)
	r.sh("sg_persist -o -G -S a11ce " + device + "; sg_persist -o -R -K a11ce -T 1 " + device)
	logout()
	r.ready(s)
	r.sync()
	r.ready(s)
	r.wantReserved(s)
}

func reservedAfterPowerCut(r *rig) {
	s, _ := r.disk("reserved")
	r.ready(s)
	r.wantReserved(s)
	s.Target, s.Serial = s.Target+".2", digest("the next generation")
	r.ready(s)
	device, _ := r.login(bob, s)
	r.sh(write(device))
}
