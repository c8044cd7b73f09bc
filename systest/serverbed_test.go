package systest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/dbload"
	"github.com/redoubt-dr/redoubt/systest/once"
	"github.com/redoubt-dr/redoubt/systest/serverbed"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

var serverPause = flag.Bool("server.pause", false, "keep the server and its site running after a step has failed, and wait for instructions")

const (
	serverName = serverbed.Name // and that of its group
	// serverPatience bounds a boot, a command or a pass over the disk, under emulation on a busy computer.
	serverPatience = 10 * time.Minute
)

// serverBed is a Debian server that has joined a site of one node, which is also a runner.
type serverBed struct {
	*bed
	host       *virt.Host // its network namespace has the node, the computers and the copies
	node       *site.Node
	lan        serverbed.Network
	computer   *serverbed.Computer // that is, or last was, the server
	kernelRoot string              // has boot and lib/modules
	commits    dbload.Ledger
	stopLoad   func() // see startLoad
}

func newServerBed(t *testing.T, kernel string, uefi bool) *serverBed {
	t.Helper()
	return newServerBedOn(t, kernel, uefi, 1)
}

func newServerBedOn(t *testing.T, kernel string, uefi bool, cpus int) *serverBed {
	t.Helper()
	virt.Require(t, "mmdebstrap", "mkfs.vfat", "sfdisk", "depmod", "psql", "make")
	b := &serverBed{bed: &bed{T: t, ctx: accepting(t)}, host: virt.NewHost(t), stopLoad: func() {}}
	b.lan = serverbed.NewNetwork(b.host)
	b.computer = serverbed.NewComputer(b.host, 1, uefi)
	b.computer.CPUs = cpus
	var err error
	b.kernelRoot, err = b.computer.Install(b.ctx, kernel)
	b.must(err)
	b.startSite()
	t.Cleanup(func() { b.stopLoad() })
	b.step("install", func() {
		b.boot()
		b.installPrograms()
		b.sh("systemd-sysusers redoubt.conf && redoubt join " + b.token(b.node, "--role", "source", "--approved"))
		db, disconnect := b.connect(b.lan)
		defer disconnect()
		b.must(db.CreateTables())
	})
	return b
}

func (b *serverBed) startSite() {
	b.dir = filepath.Join(b.host.Dir, "st")
	b.must(os.Mkdir(b.dir, 0o755))
	var err error
	b.site, err = site.New(b.ctx, site.Options{BinDir: binDir, Dir: b.dir, Group: serverName, Targets: 1,
		Hosts: []site.Host{{}, {Addr: serverbed.SiteAddr, In: append(b.host.In(), "--net")}}})
	b.must(err)
	b.Cleanup(b.end)
	b.node = b.site.Targets[0]
	b.must(errors.Join(os.RemoveAll(filepath.Join(b.node.Dir, "id")), os.Remove(b.node.Config()), os.Chmod(b.node.Dir, 0o755)))
	b.enrol(b.node, "site", "init", "--advertise", b.node.Addr)
	b.atSite("vm", "map", "network.*=bridge:"+serverbed.Bridge, "type=qemu", "ready.limit=10m", "cpu.*="+serverbed.CPU)
}

// installPrograms puts the result of "make install" on the running server.
func (b *serverBed) installPrograms() {
	static, root := filepath.Join(binDir, "static"), filepath.Join(b.dir, "installed")
	b.must(once.Fill(static, func(dir string) error { return buildPrograms(dir, []string{"CGO_ENABLED=0"}) }))
	repository, err := filepath.Abs("..")
	b.must(err)
	tool(b.bed, "make", "-C", repository, "install", "PREFIX=/usr", "BIN="+static, "DESTDIR="+root)
	tool(b.bed, "go", "build", "-C", repository, "-ldflags=-s", "-o", b.dir, "./systest/virt/scribe")
	b.upload("/", "-C", root, "--exclude=doc", "--exclude=bin/redoubt", "etc", "usr")
	b.installCommands()
}

// installCommands keeps redoubt and scribe in the server's memory until it reboots. On the disk, they
// would slow each comparison down.
func (b *serverBed) installCommands() {
	b.upload("/dev/shm", "-C", b.dir, "scribe", "-C", "installed/usr/bin", "redoubt")
	b.sh("ln -sf /dev/shm/redoubt /dev/shm/scribe /usr/bin && ln -sf /usr/bin/redoubtd /dev/shm && sync")
}

// upload copies the files that the arguments of tar select into a folder of the server.
func (b *serverBed) upload(to string, files ...string) {
	archive := b.host.Run(append([]string{"tar", "-c"}, files...)...)
	_, err := b.lan.Run(b.ctx, "tar -xmiB -b 2048 --no-overwrite-dir -C "+to, []byte(archive))
	b.must(err)
}

// step runs a part of a scenario as a subtest, and ends the scenario if it fails.
func (b *serverBed) step(name string, run func()) {
	parent, host := b.T, *b.host
	defer func() { b.T, *b.host = parent, host }()
	attempt := func(run func()) bool {
		return parent.Run(name, func(t *testing.T) {
			b.T, *b.host = t, *host.For(t)
			run()
		})
	}
	for !attempt(run) {
		console := b.computer.Console()
		parent.Logf("---- %s\n%s", serverName, console[max(0, len(console)-3000):])
		if !*serverPause {
			parent.FailNow()
		}
		fifo := filepath.Join(host.Dir, "next")
		_ = syscall.Mkfifo(fifo, 0o600) // it exists after the first failure
		parent.Logf("paused in %s; write retry, skip, install (the programs in %s, then retry) or quit to %s", host.Namespace(), binDir, fifo)
		switch word, _ := os.ReadFile(fifo); strings.TrimSpace(string(word)) {
		case "retry":
		case "skip":
			return
		case "install":
			attempt(func() {
				b.node.Kill()
				b.must(b.node.Start())
				b.sh(stopDaemon)
				b.installPrograms()
				b.sh("systemctl daemon-reload && systemctl restart redoubtd")
			})
		default:
			parent.FailNow()
		}
	}
}

// await waits for ok to return nil.
func (b *serverBed) await(what string, ok func() error) {
	b.Helper()
	end := time.Now().Add(serverPatience)
	for err := ok(); err != nil; err = ok() {
		if time.Now().After(end) || *serverPause && os.Remove(filepath.Join(b.host.Dir, "fail")) == nil {
			b.Fatalf("waiting for %s: %v", what, err)
		}
		time.Sleep(time.Second)
	}
}

// try runs a line in the guest that has the server's address on a network.
func (b *serverBed) try(n serverbed.Network, line string) (string, error) {
	ctx, cancel := context.WithTimeout(b.ctx, serverPatience)
	defer cancel()
	return n.Run(ctx, line, nil)
}

// sh runs a line that must succeed on the server, or on its copy after a failover.
func (b *serverBed) sh(line string) string {
	b.Helper()
	out, err := b.try(b.lan, line)
	b.must(err)
	return out
}

// atSite runs a redoubt command that must succeed on the node.
func (b *serverBed) atSite(args ...string) string {
	b.Helper()
	out, err := b.tryAtSite(args...)
	if err != nil {
		b.Fatalf("redoubt %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func (b *serverBed) tryAtSite(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(b.ctx, serverPatience)
	defer cancel()
	program := filepath.Join(binDir, "redoubt")
	out, err := b.host.Command(ctx, append([]string{program, "--socket", b.node.AdminSocket()}, site.WithYes(ctx, program, args)...)...).CombinedOutput()
	return string(out), err
}

// boot starts the computer from its disk, and waits for its services.
func (b *serverBed) boot() {
	b.Helper()
	b.computer.Kill()
	b.must(b.computer.Start(""))
	b.awaitBoot(b.lan)
}

// awaitBoot waits until a guest answers at the server's address. No unit may have failed there.
func (b *serverBed) awaitBoot(n serverbed.Network) {
	b.Helper()
	b.await("an answer at the server's address", func() error {
		_, err := b.try(n, "true")
		return err
	})
	_, err := b.try(n, "systemctl is-system-running --wait || ! systemctl status --failed")
	b.must(err)
}

// awaitOff waits until the computer has powered itself off.
func (b *serverBed) awaitOff() {
	b.Helper()
	b.await("the server to power off", func() error {
		if b.computer.On() {
			return fmt.Errorf("%s is running", b.computer.Dir)
		}
		return nil
	})
}
