package systest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/systest/boot"
)

// bootConfig is that of a node or host in TestRealBoot: name, address, and what is
// its own.
const bootConfig = `name: %[1]s
listen: %[2]s:7700
advertise: %[2]s:7700
identity: /etc/redoubt/identity%[3]s
data_dir: /var/lib/redoubt%[3]s
run_dir: /run/redoubt%[3]s
`

const bootTarget = `scripts: /etc/redoubt/scripts
target:
  bootstrap: [{name: t1, address: "127.0.0.1:7700"}, {name: t2, address: "127.0.0.2:7700"}]
`

const bootSource = `source:
  targets: ["127.0.0.1:7700", "127.0.0.2:7700"]
  groups:
    - name: web
      redundancy: {data: 1, parity: 1}
      disks: [{name: data, path: /srv/data.img}]
`

const bootPlan = `version: 1
name: shop
node: t1
stages:
  - name: web
    groups: [{name: web, node: t1}]
    post: [{name: boot, script: vm-start, args: [web], leave: true}]
    cleanup: [{name: power-off, script: vm-stop, args: [web]}]
`

// system is a clean Debian with its own systemd, for the time of one test.
type system struct {
	*boot.Machine
	t   *testing.T
	ctx context.Context
}

// newSystem makes one that is not booted yet, or skips the test.
func newSystem(t *testing.T) *system {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute) // the first time it installs Debian
	t.Cleanup(cancel)
	s := &system{t: t, ctx: ctx}
	dir, err := os.MkdirTemp("", "boot")
	s.must(err)
	if s.Machine, err = boot.New(ctx, dir); errors.Is(err, boot.ErrNoSystem) {
		os.RemoveAll(dir)
		t.Skip(err)
	}
	s.must(err)
	t.Cleanup(func() { s.must(s.Close()) })
	return s
}

func (s *system) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// do runs a line of shell in the system, and returns what it prints.
func (s *system) do(line string) string {
	s.t.Helper()
	out, err := s.Run(s.ctx, line)
	if err != nil {
		s.t.Fatalf("%v\n%s", err, s.Console())
	}
	return out
}

// await runs a line until it succeeds.
func (s *system) await(line string) {
	s.t.Helper()
	for deadline := time.Now().Add(3 * time.Minute); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if _, err := s.Run(s.ctx, line); err == nil {
			return
		}
	}
	s.do(line + " || { journalctl -n 50; false; }")
}

// The packaged unit under a real systemd, with its data on a file system that counts
// as remote: it is started, also after a crash, lets the packaged scripts do their
// work, spares a machine that a plan has started, and stops after what uses its disks.
func TestRealBoot(t *testing.T) {
	m := newSystem(t)
	ctx, do := m.ctx, m.do
	installBoot(t, ctx, m.Root)
	m.must(m.Boot(ctx))
	do("findmnt /var/lib/redoubt && systemctl is-active redoubtd")
	m.await("redoubt status | grep -E 'web +target +Protected'")
	do("redoubt check run web --script e2fsck")
	do("redoubt files restore web /data/lost+found 2>&1 | grep 'not mounted on its host'") // the answer of the helper's unit
	do("systemctl stop redoubt-restore.socket && redoubt files restore web /data/lost+found 2>&1 | grep 'start redoubt-restore.socket'")
	do("install -D /bin/true /etc/redoubt/checks/new && redoubt check run web --script new --no-hash") // The configuration names no directory.
	// The query runs in its own unit, which hides /var/lib. The copy of this computer's sqlite3 may not fit the libraries.
	if _, err := m.Run(ctx, "sqlite3 --version"); err == nil {
		do(`redoubt check bisect web --file /data/app.db --sqlite "SELECT item, group_concat(name) FROM t, fsdir('/var/lib')" 2>&1 | grep 'row "tea | /var/lib"'`)
	}
	do("redoubt plan put /srv/plan.yaml && redoubt plan test shop")
	machine := do("pidof qemu-system-x86_64")
	do("systemctl restart redoubtd")
	if now := do("pidof qemu-system-x86_64"); now != machine {
		t.Errorf("the machine was process %s and is %s", machine, now)
	}
	process := func() string { return do("systemctl show --property=ActiveState,MainPID redoubtd") }
	was := process()
	do("systemctl kill --signal=QUIT redoubtd") // ends it with the exit status of a panic
	for now := was; now == was || !strings.Contains(now, "ActiveState=active\n"); now = process() {
		if strings.Contains(now, "ActiveState=failed\n") {
			t.Fatalf("systemd has given up a daemon that crashed:\n%s", do("systemctl status redoubtd || true"))
		}
		time.Sleep(100 * time.Millisecond)
	}
	do("redoubt points web")
	if now := do("pidof qemu-system-x86_64"); now != machine {
		t.Errorf("the machine was process %s and is %s after a crash of the daemon", machine, now)
	}
	if err := m.PowerOff(ctx); err != nil {
		t.Fatal(err)
	}
	left, err := os.ReadFile(filepath.Join(m.Root, "srv/mounted"))
	if got := strings.Fields(string(left)); err != nil || !slices.Equal(got, []string{"/srv/local"}) {
		t.Errorf("when the daemon had stopped, of /srv/app (on its disk) and /srv/local these were mounted: %v, %v", got, err)
	}
}

// installBoot installs two nodes of the secondary site and a protected host beside
// each other: t1 has the packaged unit as it is, the others a copy of it.
func installBoot(t *testing.T, ctx context.Context, root string) {
	t.Helper()
	do := func(argv ...string) {
		t.Helper()
		if out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", argv, err, out)
		}
	}
	write := func(name, text string, mode os.FileMode) {
		t.Helper()
		name = filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), mode)); err != nil {
			t.Fatal(err)
		}
	}
	do("make", "-C", "..", "install", "BIN="+binDir, "DESTDIR="+root, "PREFIX=/usr")
	unit, err := os.ReadFile(filepath.Join(root, "etc/systemd/system/redoubtd.service"))
	if err != nil {
		t.Fatal(err)
	}
	do("install", "-d", filepath.Join(root, "etc/redoubt"))
	for _, s := range []string{"checks", "plans/scripts"} {
		to := filepath.Join(root, "etc/redoubt", filepath.Base(s))
		do("cp", "-R", "../packaging/"+s, to)
		do("chown", "-R", "root:root", to) // a checkout may be anybody's
	}
	ca := filepath.Join(root, "root/ca")
	do(filepath.Join(binDir, "redoubt"), "ca", "init", "--dir", ca, "--name", "boot")
	for _, n := range []struct{ name, suffix, address, role, config string }{
		{"t1", "", "127.0.0.1", "target", bootTarget}, {"t2", "-t2", "127.0.0.2", "target", bootTarget}, {"host1", "-host1", "127.0.0.9", "source", bootSource},
	} {
		do(filepath.Join(binDir, "redoubt"), "ca", "issue", "--ca", ca, "--role", n.role, "--name", n.name, "--out", filepath.Join(root, "etc/redoubt/identity"+n.suffix))
		write("etc/redoubt/redoubtd"+n.suffix+".yaml", fmt.Sprintf(bootConfig, n.name, n.address, n.suffix)+n.config, 0o600)
		own := strings.NewReplacer("/redoubtd.yaml", "/redoubtd"+n.suffix+".yaml", "Directory=redoubt\n", "Directory=redoubt"+n.suffix+"\n").Replace(string(unit))
		write("etc/systemd/system/redoubtd"+n.suffix+".service", own, 0o644)
		do("systemctl", "--root="+root, "enable", "redoubtd"+n.suffix)
	}
	write("srv/plan.yaml", bootPlan, 0o644)
	write("srv/data.img", "", 0o600)
	do("truncate", "-s", "64M", filepath.Join(root, "srv/data.img"))
	content := t.TempDir()
	if sqlite, err := exec.LookPath("sqlite3"); err == nil {
		do(sqlite, content+"/app.db", "CREATE TABLE t AS SELECT 'tea' AS item")
		do("install", sqlite, filepath.Join(root, "usr/bin"))
	}
	do("mke2fs", "-q", "-F", "-d", content, filepath.Join(root, "srv/data.img"))
	write("etc/systemd/system/redoubtd.service.d/judge.conf", "[Service]\nExecStopPost=+/bin/sh -c 'findmnt -rno TARGET | grep ^/srv/ >/srv/mounted'\n", 0o644)
	for _, d := range []string{"srv/state", "srv/app", "srv/local", "var/lib/redoubt"} {
		if err := os.MkdirAll(filepath.Join(root, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	write("etc/fstab", "/srv/state /var/lib/redoubt none bind,_netdev 0 0\n"+ // as on a SAN
		"tmpfs /srv/app tmpfs _netdev,nofail,x-systemd.after=redoubtd.service 0 0\n"+ // stands for one on /dev/nbd0
		"tmpfs /srv/local tmpfs defaults 0 0\n", 0o644)
}
