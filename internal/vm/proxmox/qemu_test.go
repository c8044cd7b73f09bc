package proxmox

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// startQEMU runs VM 101 without a guest, with the options through which Proxmox controls it.
func (n node) startQEMU() *exec.Cmd {
	base := n.root + runDir + "101"
	cmd := exec.Command("qemu-system-x86_64", "-m", "16", "-nodefaults", "-display", "none", "-vga", "std", "-no-shutdown", "-no-reboot", "-pidfile", base+".pid",
		"-chardev", "socket,id=qmp,server=on,wait=off,path="+base+".qmp", "-mon", "chardev=qmp,mode=control")
	cmd.Stderr = os.Stderr
	must(n.t, cmd.Start())
	n.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	n.await(func() bool { return n.qmp(n.t.Context(), "101", "query-status", nil, nil) == nil })
	return cmd
}

func (n node) await(done func() bool) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), 2*time.Minute)
	defer cancel()
	must(n.t, poll(ctx, 20*time.Millisecond, done))
}

func (n node) listen(path string) net.Listener {
	l, err := net.Listen("unix", n.root+path)
	must(n.t, err)
	n.t.Cleanup(func() { l.Close() })
	return l
}

func TestQEMUFromStartToPowerOff(t *testing.T) {
	n, ctx := newNode(t), t.Context()
	n.write(webHere, webConfig)
	must(t, os.Symlink("/proc", n.root+"/proc"))
	n.write(runDir+"101.pid", fmt.Sprintln(os.Getpid())) // left by a killed QEMU, whose process ID has been reused
	if err := n.qmp(ctx, "101", "cont", nil, nil); !errors.Is(err, redoubt.ErrState) || n.inspect().State != libvirt.Off {
		t.Fatalf("a command for a VM that is off: %v", err)
	}

	first := n.startQEMU()
	d := n.inspect()
	if e, ok := errors.AsType[*CommandError](n.qmp(ctx, "101", "nonsense", nil, nil)); !ok || e.Class != "CommandNotFound" || d.State != libvirt.Running {
		t.Errorf("the VM is %s, and an unknown command returns %v", d.State, e)
	}
	if picture, err := n.Screen(ctx, "101"); err != nil || !bytes.HasPrefix(picture, []byte("P6")) {
		t.Errorf("the screen is %.10q: %v", picture, err)
	}
	must(t, n.qmp(ctx, "101", "stop", nil, nil))
	n.await(func() bool { return n.inspect().State == libvirt.Paused })
	must(t, n.Monitor(ctx, "101", func(*Monitor) error {
		if state := n.inspect().State; state != libvirt.Paused {
			t.Errorf("while another client has the socket, the paused VM is %s", state)
		}
		return nil
	}))
	must(t, n.Resume(ctx, "101"))
	n.await(func() bool { return n.inspect().State == libvirt.Running })

	// With -no-reboot, a reset has the effect of a guest that powers off.
	qmeventd := n.listen("/run/qmeventd.sock")
	if off, err := n.PauseAtPowerOff(ctx, "101", func() { must(t, n.qmp(ctx, "101", "system_reset", nil, nil)) }); !off || err != nil {
		t.Fatal(off, err)
	}
	must(t, n.Destroy(ctx, "101")) // this qm stops nothing, like the real one for an HA resource
	must(t, first.Wait())
	if now, ran := n.inspect(), n.ran(); now.State != libvirt.Off || !now.Destroyed || now.ShutDown || ran != "qm stop 101 --skiplock 1 --timeout 5" {
		t.Errorf("after %q the VM is %+v", ran, now)
	}
	conn, err := qmeventd.Accept()
	must(t, err)
	defer conn.Close()
	if text, err := io.ReadAll(conn); err != nil || string(text) != `{"vzdump":{"vmid":"101"}}` {
		t.Errorf("qmeventd has received %q: %v", text, err)
	}

	second := n.startQEMU()
	if now := n.inspect(); now.Run == d.Run || now.Run <= 0 {
		t.Errorf("the runs are %d and %d", d.Run, now.Run)
	}
	_, _ = second.Process.Kill(), second.Wait()
	if now := n.inspect(); now.State != libvirt.Off || now.Destroyed {
		t.Errorf("after QEMU was killed the VM is %+v", now)
	}

	defer func(before time.Duration) { killAfter = before }(killAfter)
	killAfter = time.Second
	must(t, n.startQEMU().Process.Signal(syscall.SIGSTOP)) // like a QEMU that waits for its disks
	must(t, n.Destroy(ctx, "101"))
}

func TestTPMStateIsStoredAndLoaded(t *testing.T) {
	n, ctx := newNode(t), t.Context()
	// The raw file has the size to which swtpm shrinks it.
	for format, size := range map[string]string{"raw": "16896", "qcow2": "4M"} {
		path := n.root + "/tpm." + format
		must(t, exec.Command("qemu-img", "create", "-f", format, path, size).Run())
		n.write(webHere, "tpmstate0: "+path+",format="+format+"\n")
		d := n.inspect()
		for _, state := range []string{"", strings.Repeat("long\x00er", 9000), "\x00short"} {
			must(t, n.StoreTPM(ctx, d, []byte(state)))
			if got, err := n.LoadTPM(ctx, d); err != nil || string(got) != state {
				t.Errorf("%s: stored %d bytes and loaded %d: %v", format, len(state), len(got), err)
			}
		}
		must(t, os.Remove(path))
		if _, err := n.LoadTPM(ctx, d); err == nil {
			t.Errorf("%s: a missing volume is no error", format)
		}
	}
}

// A real agent would freeze the file systems of the computer that runs the test, so this one only sends its replies.
func TestFreezeLeavesAnotherFreezeAlone(t *testing.T) {
	const disabled = `{"error": {"class": "CommandNotFound", "desc": "Command guest-fsfreeze-freeze has been disabled"}}`
	for _, c := range []struct {
		option, status, reply string
		want                  error
	}{
		{"1", "thawed", `{"return": 2}`, nil},
		{"1", "frozen", `{"return": 2}`, libvirt.ErrFreezeDisabled},
		{"1", "thawed", disabled, libvirt.ErrFreezeDisabled},
		{"1,freeze-fs=0", "thawed", `{"return": 2}`, libvirt.ErrFreezeDisabled},
	} {
		n := newNode(t)
		n.write(webHere, "agent: "+c.option+"\n")
		l := n.listen(runDir + "101.qga")
		go func() {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			fmt.Fprint(conn, "\xff{\"return\": 7701}\n{\"return\": \"thawed\"}\n{\"retu") // for an earlier client
			for lines := bufio.NewScanner(conn); lines.Scan(); {
				var q struct {
					Execute   string
					Arguments struct{ ID int }
				}
				_ = json.Unmarshal(afterDelimiter(lines.Bytes()), &q) // an invalid request gets an empty line
				fmt.Fprintln(conn, map[string]string{
					"guest-sync-delimited":  fmt.Sprintf("\xff{\"return\": %d}", q.Arguments.ID),
					"guest-fsfreeze-status": `{"return": "` + c.status + `"}`,
					"guest-fsfreeze-freeze": c.reply,
				}[q.Execute])
			}
		}()
		if frozen, err := n.Freeze(t.Context(), "101"); !errors.Is(err, c.want) || err == nil && frozen != 2 {
			t.Errorf("%+v: got %d and %v", c, frozen, err)
		}
	}
}
