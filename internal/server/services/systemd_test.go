package services

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/reboot"
	"github.com/redoubt-dr/redoubt/systest/boot"
)

// container is a Debian with the units of testdata/setup.sh.
type container struct {
	*boot.Machine
	*testing.T
}

func TestUnderSystemd(t *testing.T) {
	m, err := boot.New(t.Context(), t.TempDir())
	if errors.Is(err, boot.ErrNoSystem) {
		t.Skip(err)
	}
	c := container{m, t}
	c.must(err)
	t.Cleanup(func() { c.must(m.Close()) })
	self, err := os.Executable()
	c.must(err)
	c.write(containerMarker, "")
	c.outside(`cp "$1" usr/local/bin/redoubtd; bash "$OLDPWD/testdata/setup.sh"; systemctl --root=. enable networking
		sed s,/usr/bin/redoubt,/usr/local/bin/redoubt, "$OLDPWD/../../../packaging/redoubtd.service" >etc/systemd/system/redoubtd.service`, self)
	c.must(m.Boot(t.Context()))
	for _, step := range []struct {
		name string
		run  func(container)
	}{
		{"install", testInstall}, {"missing mounts", testMissingMounts}, {"stop", testStop}, {"interrupted stop", testInterruptedStop},
		{"soft reboot", testSoftReboot}, {"fence", testFence}, {"boot", testBoot}, {"remove", testRemove},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(container{m, t}) }) {
			log, _ := m.Run(t.Context(), "journalctl -b -n 50")
			t.Fatal(m.Console(), log)
		}
	}
}

const daemonPID = "systemctl show -P MainPID redoubtd"

func testInstall(c container) {
	before := c.do("systemctl start redoubtd; " + daemonPID)
	if c.call(c.Context(), "stop") == nil {
		c.Fatal("Stop worked on a computer that is not a protected server")
	}
	c.markFenced() // the check at boot must not power off a running system
	after := c.do("redoubtd install; systemctl start " + bootUnit + "; " + daemonPID)
	if after == before {
		c.Fatal("the daemon was not restarted")
	}
	c.expect("redoubtd install; "+daemonPID, after)
	c.expect("cd '"+runDir+"'; touch server/kept; systemctl restart redoubtd; ls server/kept", "server/kept")
	c.expectMounts()
	c.must(c.call(c.Context(), "hold"))

	// After a kill, ExecStopPost deals with the records. No file system has this number.
	c.do("touch '" + runDir + "/server/held/filesystem 0:0'; systemctl kill -s STOP redoubtd; systemctl kill --kill-who=main -s KILL 'redoubt-server-hold@*'")
	c.await("test ! -e '" + runDir + "/server/held/filesystem 0:0'")
	c.do("systemctl restart redoubtd")
}

func testMissingMounts(c container) {
	const inRunDir = "cd '" + runDir + "'; "
	before := c.do(daemonPID)
	c.expect(inRunDir+"umount -l bpf; redoubtd install; ls server/kept", "server/kept")
	if c.do(daemonPID) == before {
		c.Fatal("the daemon was not restarted")
	}
	c.expectMounts()

	// The unit of earlier releases stays active, and unmounts when it stops.
	const installEarlierUnit = `printf '%s\n' RemainAfterExit=yes "ExecStop=sh -c 'umount -l /run/a*/server /run/a*/bpf'" >>` + unitDir + "/" + mountsUnit +
		"; systemctl daemon-reload; systemctl start " + mountsUnit + "; "
	c.expect(inRunDir+installEarlierUnit+"mkdir bpf/tracker; umount -l server; redoubtd install; ls -d bpf/tracker server/hold.sock", "bpf/tracker server/hold.sock")
	c.expectMounts()
}

// testSoftReboot imitates "systemctl soft-reboot", which this systemd lacks. It leaves out the final
// signals, so what has ended was ended by Redoubt.
func testSoftReboot(c container) {
	c.must(server.RemoveRecord(c.Root + dataDir))
	c.do("rm /order; systemctl kill -s KILL leaky; systemctl start container terminal storage")
	c.await("test -e /run/container.ready -a -e /run/terminal.ready -a -e /run/storage.ready")
	c.do("systemctl kill -s STOP container.scope")
	c.do("mount -t tmpfs -o remount,rw sys /sys; mkdir -p " + reboot.LastPins + "; mount --bind '" + runDir + "/bpf' " + reboot.LastPins)

	// A command that still runs in the container would be ended too.
	_, _ = c.Machine.Run(c.Context(), "systemctl start --no-block stopped.service")
	c.outside("for i in $(seq 3000); do test -e stopped && exit; sleep 0.1; done; false")
	c.expect("cat "+lastPoint, "-web -db -container hangup")
	c.expect("systemctl is-active early storage.scope", "active active")

	c.do("cd '" + runDir + "'; umount -l server bpf; systemctl start multi-user.target")
	c.expectMounts()
	c.expect("cd '"+runDir+"'; umount "+reboot.LastPins+"; ls -d bpf/tracker server/hold.sock", "bpf/tracker server/hold.sock")
}

const activeUnits = "systemctl list-units --plain --no-legend --state=active -t service,socket,timer,path | cut -d' ' -f1 | grep -v hold@"

// countApplications counts the processes of the test's applications.
const countApplications = "cat /proc/[0-9]*/comm 2>/dev/null | grep -x sleep | wc -l"

func testStop(c container) {
	before := c.do(activeUnits)
	c.do("rm /order; systemd-run sleep infinity; systemd-run systemd-run --scope --unit=session sleep infinity")
	c.await("systemctl is-active session.scope")
	c.expect("systemctl is-active leaky early", "active active")
	c.must(c.call(c.Context(), "stop"))
	c.expect("cat /order; "+countApplications, "-web -db 0")
	c.expect("systemctl is-active vpn networking dbus job.socket job.timer job.path", "active active active inactive inactive inactive")
	c.expect("systemctl start db job; systemd-run -q sleep infinity; systemctl restart redoubtd; "+countApplications, "0")
	for _, action := range []string{"hold", "stop", "start", "start"} {
		c.must(c.call(c.Context(), action))
	}
	c.expect("cat /order /run/once; find /run/systemd/system -name '*redoubt*'", "-web -db +db +web once")
	c.expect(activeUnits, before)
}

func testInterruptedStop(c container) {
	before := c.do(activeUnits)
	c.do(`systemd-run -u slow -p After=db.service -p 'ExecStop=touch /run/stopping' -p 'ExecStop=sleep 3' sleep infinity`)
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	go func() { _ = c.call(ctx, "stop") }()
	c.await("test -e /run/stopping")
	cancel()
	c.must(c.call(c.Context(), "start"))
	c.expect(activeUnits, before)
}

func testFence(c container) {
	_ = c.call(c.Context(), "poweroff") // the daemon may not live to answer
	c.awaitOff()
}

func (c container) awaitOff() {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), time.Minute) // systemd would wait 90 s for leaky.service
	defer cancel()
	c.must(c.AwaitOff(ctx))
}

func testBoot(c container) {
	for _, network := range []string{"networking cloud-init", "networking firewalld", "systemd-networkd cloud-init", "NetworkManager"} {
		c.Log(network)
		c.outside("systemctl --root=. disable networking cloud-init firewalld systemd-networkd; systemctl --root=. enable " + network)
		// Only an answer of the site lets a fenced server boot.
		c.markFenced()
		c.write(siteAnswer, "{}")
		c.must(c.Boot(c.Context()))
		c.expect("systemctl is-active db redoubtd; systemctl --failed --no-legend; journalctl -b | grep -e 'ordering cycle' -e 'Failed to activate' | cat", "active active")
		c.expectMounts()
		testFence(c)
	}
	c.write(siteAnswer, `{"failed_over": true}`)
	c.expectFence()
	c.outside("rm ." + siteAnswer)
	c.expectFence()
}

func testRemove(c container) {
	c.outside("mv usr/local/bin/redoubtd .; systemctl --root=. disable redoubtd")
	c.must(c.Boot(c.Context()))
	c.expect("systemctl is-system-running", "running")
	c.do("mv /redoubtd /usr/local/bin; redoubtd install")
	c.must(c.call(c.Context(), "hold"))
	c.expect("redoubtd uninstall; redoubtd uninstall; find /etc/systemd -name 'redoubt-server*'; findmnt -S redoubt | cat; systemctl is-active redoubtd", "active")
}

func (c container) expectMounts() {
	c.Helper()
	c.expect("cd /proc/$(systemctl show -P MainPID redoubtd)/root'"+runDir+"'; stat -c %a server bpf; stat -f -c %T server bpf", "700 1700 tmpfs bpf_fs")
}

func (c container) expectFence() {
	c.Helper()
	c.outside("rm -f order listened")
	c.must(c.PowerOn(c.Context()))
	c.awaitOff()
	if exists(c.Root+"/order") || exists(c.Root+"/listened") {
		c.Fatal("a server that has failed over started its services")
	}
	c.outside("journalctl --root=$PWD -u " + bootUnit + " | grep 'powering off'")
}

func (c container) markFenced() {
	c.must((&server.Record{Group: "srv1", Hardware: "old", Fenced: true}).Write(c.Root + dataDir))
}

func (c container) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c container) write(path, text string) { c.must(os.WriteFile(c.Root+path, []byte(text), 0o644)) }

// outside runs a script on the host, in the container's root directory.
func (c container) outside(script string, args ...string) {
	c.Helper()
	if out, err := exec.Command("sh", append([]string{"-ec", `cd "$0"; ` + script, c.Root}, args...)...).CombinedOutput(); err != nil {
		c.Fatalf("%s: %v: %s", script, err, out)
	}
}

// do runs a script in the container, and returns the words that it prints.
func (c container) do(script string) string {
	c.Helper()
	out, err := c.Machine.Run(c.Context(), "set -e; "+script)
	c.must(err)
	return strings.Join(strings.Fields(out), " ")
}

func (c container) expect(script, want string) {
	c.Helper()
	if got := c.do(script); got != want {
		c.Fatalf("%s:\n got %s\nwant %s", script, got, want)
	}
}

func (c container) await(condition string) {
	c.Helper()
	c.do("for i in $(seq 600); do " + condition + " && exit; sleep 0.1; done; false")
}

// call runs an action of serveControl.
func (c container) call(ctx context.Context, action string) error {
	transport := http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", c.Path(controlSocket))
	}}
	request, _ := http.NewRequestWithContext(ctx, "POST", "http://daemon/"+action, nil)
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if len(text) > 0 {
		return errors.New(string(text))
	}
	return err
}
