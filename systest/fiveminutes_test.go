package systest

import (
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The first steps of the README and the tutorial, typed as they are printed into clean machines.
func TestFiveMinutes(t *testing.T) {
	t.Run("through ssh", followReadme)
	t.Run("by hand", followTutorial)
}

// followReadme protects a disk, restores a file, and fails over and back, with one node and one host.
func followReadme(t *testing.T) {
	block := func(heading string) []typed { return firstDeployment(t, deploymentPage{readme.path, heading}) }
	setUp, mount, restore, move := block(readme.heading), block("Mount the disk"), block("Restore a file"), block("Fail over and back")
	if n := len(setUp) + len(mount) + len(restore) + len(move); n > 14 {
		t.Errorf("the README needs %d commands, want at most 14", n)
	}
	f := bootFleet(t, "t1", "host1")
	t1, host := f["t1"], f["host1"]
	host.do("mkdir -p /srv/images && mkfs.ext4 -q /srv/images/data.img 32M")
	// A container starts without the device files for FUSE and loop devices.
	host.do("{ test -e /dev/fuse || mknod /dev/fuse c 10 229; } && mknod /dev/loop-control c 10 237 && for i in $(seq 0 63); do mknod /dev/loop$i b 7 $i; done")

	f.typeIn(slices.Concat(setUp, mount, restore))
	host.says("cat /mnt/hello.txt", "hello")
	f.typeIn(move)
	f.typeIn(mount)
	host.says("cat /mnt/hello.txt && touch /mnt/writable", "hello")
	f.typeIn(move[:1])
	t1.await("redoubt status | grep -E 'shop +target +Protected +Normal'")

	host.do("systemctl reload redoubtd")
	host.await("test $(journalctl -u redoubtd | grep -c 'redoubtd is ready') -ge 2")
	for name, m := range f {
		if warnings := m.journalWarnings(); len(warnings) > 0 {
			t.Errorf("%s has logged warnings, although nothing went wrong:\n%s", name, strings.Join(warnings, ""))
		}
	}
	t1.says("cd /tmp && redoubt doctor --bundle >/dev/null; tar -xzOf redoubt*.tar.gz", `level=INFO msg="failed back"`)

	// A crash, its effect on the host, and a failed start each have their priority.
	t1.do("echo 'no_such_key: 1' >>/etc/redoubt/redoubtd.yaml && systemctl kill --signal=QUIT redoubtd")
	t1.await("journalctl -u redoubtd -p err..err -o cat | grep '^SIGQUIT: quit'")
	host.await(`journalctl -u redoubtd -p warning..warning -o cat | grep '^time=.* level=WARN msg="replication interrupted"'`)
	t1.await("journalctl -u redoubtd -p err..err -o cat | grep '^error: '")
}

// journalWarnings returns the lines of "journalctl -p warning" for all of Redoubt's units.
func (s packaged) journalWarnings() []string {
	lines := slices.Collect(strings.Lines(s.do("journalctl --sync && journalctl -u 'redoubt*' -p warning --quiet")))
	if _, err := unix.PrctlRetInt(unix.PR_GET_IO_FLUSHER, 0, 0, 0, 0); err != nil {
		// This test lacks CAP_SYS_RESOURCE, so its machines do too, and the daemon is right to warn.
		lines = slices.DeleteFunc(lines, func(line string) bool { return strings.Contains(line, "PR_SET_IO_FLUSHER") })
	}
	return lines
}

// followTutorial sets up three nodes and a host, which must keep working after a reboot.
func followTutorial(t *testing.T) {
	commands := firstDeployment(t, tutorial)
	if len(commands) != 9 {
		t.Errorf("the page has %d commands, want 9", len(commands))
	}
	f := newFleet(t, "host1")
	host := f["host1"]
	sum := host.image("/srv/images/data.img")
	start := time.Now()
	f.typeIn(commands)
	f.recovers("host1", sum)
	t.Logf("%d commands and a test failover took %v", len(commands), time.Since(start).Round(time.Second))
	f["t1"].await("test $(redoubt node list | grep -cw active) = 3")

	f.atOnce(func(m packaged) error { return m.PowerOff(m.ctx) })
	f.atOnce(func(m packaged) error { return m.Boot(m.ctx) })
	for _, m := range f {
		m.await("systemctl is-active redoubtd")
	}
	f.recovers("host1", sum)
	group, disk := host.onlyDisk()
	if group != "shop" {
		t.Errorf("the tutorial's group is %s, and the other pages call it shop", group)
	}
	f["t1"].do("redoubt policy dry-run /usr/share/doc/redoubt/packaging/policies/gold.yaml >/tmp/said 2>&1 && ! grep 'cannot run the check' /tmp/said")
	sum = host.image("/srv/later")
	host.do("nbdcopy --flush /srv/later '" + disk + "'")
	host.await("redoubt bookmark " + group + " later")
	f.recovers("host1", sum, "--at", "bookmark:later")
	f["t1"].await("redoubt status | grep -E '" + group + " +target +Protected +Normal'")

	// A purge keeps the recovery points, and therefore the key that decrypts them.
	f["t3"].says("dpkg --purge redoubt && test \"$(find /etc/redoubt -type f)\" = /etc/redoubt/identity/storage.key", "deleting /etc/redoubt/identity/authority-")
}

// typed is a command at a machine's prompt.
type typed struct{ machine, line string }

// deploymentPage is a section of the manual whose first code block a test runs.
type deploymentPage struct{ path, heading string }

var (
	readme   = deploymentPage{"../README.md", "Five minutes to the first protected disk"}
	tutorial = deploymentPage{"../docs/start/tutorial.md", "1. Create the site and protect a disk"}
)

// firstDeployment returns the commands of that code block.
func firstDeployment(t *testing.T, page deploymentPage) (commands []typed) {
	text, err := os.ReadFile(page.path)
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "## "+page.heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	parts := strings.Split(section, "```\n")
	if len(parts) < 3 {
		t.Fatalf("%s has no code block under %q", page.path, page.heading)
	}
	for line := range strings.Lines(parts[1]) {
		machine, command, ok := strings.Cut(line, "# ")
		if !ok {
			t.Fatalf("no prompt: %s", line)
		}
		commands = append(commands, typed{machine, strings.TrimSpace(command)})
	}
	return commands
}

// typeIn runs each command once, without a pause, in a folder with the packages. As a
// reader would, it takes the tokens from what "site init" prints.
func (f fleet) typeIn(commands []typed) {
	fill := []string{"amd64", runtime.GOARCH}
	for _, c := range commands {
		m := f[c.machine]
		if _, err := os.Stat(m.Path("/srv/new")); err != nil {
			m.build("1.0.1", "new")
		}
		if job, ok := strings.CutSuffix(c.line, " &"); ok {
			c.line = "{ " + job + " >/tmp/background.log 2>&1 & }" // Otherwise do would wait for the end of its output.
		}
		out := m.do("cd /srv/new && " + strings.NewReplacer(fill...).Replace(c.line))
		m.t.Logf("%s# %s\n%s", c.machine, c.line, out)
		if joins := regexp.MustCompile(`redoubt join (\S+)`).FindAllStringSubmatch(out, -1); len(joins) == 2 {
			fill = append(fill, "NODE-TOKEN", joins[0][1], "HOST-TOKEN", joins[1][1])
		}
	}
}
