package simulator

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/daemon"
	"github.com/redoubt-dr/redoubt/internal/disk/capture/capturetest"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/testkit/simulator/memnet"
)

const (
	group        = "g"
	sourceName   = "s1"
	cloneName    = "s1-clone"
	relayName    = "r1"
	verifyPeriod = time.Minute
	certLifetime = 300 * 24 * time.Hour
	stopTimeout  = 2 * time.Minute
)

// site is the state of one run. Only the goroutine that takes the steps uses it.
type site struct {
	root    string // also the working directory
	net     *memnet.Network
	hosts   []*host
	command Command
	mounts  bool // each host has file systems of its own, which can fill up
	rand    *rand.Rand
	log     io.Writer
	model   model

	size      int                         // how many nodes the site is meant to have
	siteFlush bool                        // see withSiteFlush
	stalled   atomic.Pointer[stalledDisk] // nil while all disks work; the daemons read it

	vm     *capturetest.Machine   // nil unless the run uses snapshot capture
	tenant atomic.Pointer[tenant] // the newest; the daemon sets it

	disks        []string          // the names of all images that were ever made
	groupDisks   []*adminv1.Disk   // as production last had them
	successors   map[string]string // of the nodes that were given up
	interruption []string          // the arguments of an "interrupt" step that waits for a command
	lastOutput   string            // of the operator's last command
	victim       *host             // the one node whose files may be damaged; two could lose the site
	bitsFlipped  bool              // in the stored history, where it may be on two nodes; see damageHistory

	clients     []*diskClient
	lastTrouble time.Time // when a daemon was last off or cut off

	guarded *protection              // nil unless the site has approvers; see lone.go
	people  map[string]*admin.Client // by person and host

	healthChecked  time.Time
	healthDiffered bool     // a node was then healthier than a host
	paged          sync.Map // the codes that alerts have named
}

// host is a computer with one daemon.
type host struct {
	name     string
	role     pki.Role
	dir      string
	retired  bool          // it has left the site for good
	skew     time.Duration // how far its clock is ahead
	capacity int64         // of its data_dir, in bytes, while that is small; see fillHistory

	process   *process // nil while it is off
	restarted bool     // by the operator, as a remedy
	exit      error    // why the daemon last ended by itself

	blank  folder         // a founder's files before its first start
	backup folder         // nil until a "backup" step
	known  int            // how many histories the model had at the backup
	undo   []func() error // puts back the files that were damaged since the daemon last ran

	client    *admin.Client
	group     *adminv1.Group // from the last status; nil if there was none
	allNormal bool           // the group had no reasons then, not even reported ones
	planted   sync.Map       // []health.Reason, by group
}

// process is a running daemon.
type process struct {
	port   *memnet.Port
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid when done is closed
}

func (h *host) path(elem ...string) string {
	return filepath.Join(append([]string{h.dir}, elem...)...)
}

// addHost makes the folders, the certificate and the configuration of a host.
func (s *site) addHost(name string, role pki.Role, roleConfig string) *host {
	h := &host{name: name, role: role, dir: filepath.Join(s.root, name)}
	for _, dir := range fileSystems {
		must(os.MkdirAll(h.path(dir), 0o700))
		if s.mounts {
			must(mountTmpfs(h.path(dir)))
		}
	}
	identity := strings.TrimSuffix(name, "-clone")
	must(pki.Issue("ca", h.path("identity"), pki.Identity{Role: role, Name: identity}, nil, certLifetime))
	text := fmt.Sprintf("name: %s\ndata_dir: %[2]s/data\nrun_dir: %[2]s/run\nidentity: %[2]s/identity\nlisten: %[3]q\nadvertise: %[3]q\nmetrics: {listen: %[5]q}\n%[4]s\n",
		identity, h.dir, name+":7700", roleConfig, name+":9770")
	must(os.WriteFile(h.path("redoubtd.yaml"), []byte(text), 0o600))
	s.hosts = append(s.hosts, h)
	return h
}

const founders = `"t1:7700", "t2:7700", "t3:7700"`

// useCapture gives the source a VM. It comes before build.
func (s *site) useCapture() {
	fmt.Println(stepPrefix + withCapture)
	s.vm, s.model.cuts = capturetest.New(), &cutLog{}
}

// build starts the daemons and protects one disk. size is a key of sizes, or empty. In the first case,
// further nodes join only after the first writes, so that the run has a history from a site of one node.
func (s *site) build(relay bool, size string) {
	must(pki.InitCA("ca", "simulated", 2*certLifetime))
	s.size = cmp.Or(sizes[size], 3)
	if size != "" {
		fmt.Println(stepPrefix + size)
		s.addHost("t1", pki.RoleTarget, `target: {cache: 16MiB, bootstrap: [{name: t1, address: "t1:7700"}]}`)
	} else {
		for _, name := range []string{"t1", "t2", "t3"} {
			s.addHost(name, pki.RoleTarget, `target: {cache: 16MiB, bootstrap: [{name: t1, address: "t1:7700"}, {name: t2, address: "t2:7700"}, {name: t3, address: "t3:7700"}]}`)
		}
	}
	s.each("secondary", func(h *host) { h.blank = readFolder(h.dir) })
	s.encryptSite()
	targets := founders
	if relay {
		fmt.Println(stepPrefix + withRelay)
		s.addHost(relayName, pki.RoleRelay, "relay: {targets: ["+founders+"]}")
		targets = `"relay/r1@r1:7700", ` + founders
	}
	source := s.addHost(sourceName, pki.RoleSource, "source: {targets: ["+targets+"]}")
	for _, h := range s.hosts {
		s.start(h)
	}
	s.newImage("data", 2*mib, 2)
	s.protect("data")
	if !s.settle(time.Minute) || !s.checkServed(source) {
		fail("start", "a new site does not become Protected: %v", source.group)
	}
	s.lastTrouble = time.Time{}
	if len(s.named("secondary")) < s.size {
		s.grow()
	}
}

// grow adds the other nodes to a site of one node between writes, and waits for full redundancy.
func (s *site) grow() {
	for i, name := range []string{"t2", "t3"}[:s.size-1] {
		s.write("write", "data", i)
		s.settle(time.Minute)
		s.start(s.addHost(name, pki.RoleTarget, "target: {cache: 16MiB, join: ["+founders+"]}"))
		if ok, out := s.redoubt(s.host("t1"), "node", "add", name); !ok {
			fail("start", "node %s cannot join: %s", name, out)
		}
	}
	s.recover()
}

// protect makes the group at the source, of images that exist.
func (s *site) protect(disks ...string) {
	if s.vm != nil {
		s.protectVM(disks)
		return
	}
	args := []string{"protect", "--group", group, "--set", "journal.segment=1MiB", "--set", "journal.max=16MiB", "--set", "verify.every=" + verifyPeriod.String()}
	for _, d := range disks {
		args = append(args, d+"="+imagePath(d))
	}
	s.redoubt(s.source(), args...)
}

func (s *site) host(name string) *host {
	if i := slices.IndexFunc(s.hosts, func(h *host) bool { return h.name == name && !h.retired }); i >= 0 {
		return s.hosts[i]
	}
	return nil
}

func (s *site) source() *host { return s.host(sourceName) }

// named returns the hosts that a word of a step stands for: one host, "secondary", "primary"
// or "all". It may be none, as in a shrunk list.
func (s *site) named(word string) (hosts []*host) {
	for _, h := range s.hosts {
		node := h.role == pki.RoleTarget
		if !h.retired && (word == h.name || word == "all" || word == "secondary" && node || word == "primary" && !node) {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// running reports whether the daemon runs, and notes the error of one that has ended by itself.
func (h *host) running() bool {
	if h.process == nil {
		return false
	}
	select {
	case <-h.process.done:
		h.process.port.Close()
		h.process, h.exit, h.group = nil, h.process.err, nil
		return false
	default:
		return true
	}
}

// start starts the daemon unless it runs, and waits until it answers or has ended.
func (s *site) start(h *host) {
	if h.running() {
		return
	}
	s.lastTrouble = time.Now()
	if h.name == sourceName {
		s.model.sourceStarts()
		if s.model.replicaChanged { // a host that has forgotten reverse replication saves this mix as a branch
			s.model.seen = append(s.model.seen, s.readImages())
		}
	}
	h.applyCapacity()
	cfg, err := config.Load(h.path("redoubtd.yaml"))
	must(err)
	ctx, cancel := context.WithCancel(context.Background())
	p := &process{port: s.net.Attach(h.name), cancel: cancel, done: make(chan struct{})}
	h.process, h.exit = p, nil
	ready := make(chan struct{})
	machine := h.machine(p.port, ready)
	if s.hasVM(h) {
		machine.Tenant = s.newTenant(h.skew)
	}
	log := slog.New(slog.NewTextHandler(s.log, nil)).With("host", h.name)
	go func() {
		defer close(p.done)
		if p.err = daemon.Run(ctx, machine, cfg, log); p.err != nil {
			log.Error("the daemon ended", "err", p.err)
		}
	}()
	select {
	case <-ready:
	case <-p.done:
	case <-time.After(stopTimeout):
		fail("hang", "the daemon of %s neither starts nor ends", h.name)
	}
}

// machine returns what the daemon sees of the host. ready is closed when it listens for commands.
func (h *host) machine(port *memnet.Port, ready chan<- struct{}) daemon.Machine {
	booted, skew := time.Now().Add(-time.Minute), h.skew
	return daemon.Machine{
		Dial: port.Dial, ListenTCP: port.Listen,
		ListenNBD: func(path string) (net.Listener, error) {
			if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
				return nil, err
			}
			return port.Listen(path)
		},
		ListenAdmin: func(path string) (net.Listener, error) {
			defer close(ready)
			l, err := port.Listen(path)
			return AdminListener{l}, err
		},
		Now:        func() time.Time { return time.Now().Add(skew) },
		Uptime:     func() time.Duration { return time.Since(booted) },
		StateDir:   h.path("state"),
		Problems:   h.plantedReasons,
		ShareAgent: h.path("run", "no-agent.sock"),
		// On a tmpfs, reserving files of the default size would take half of the CPU time of a run.
		ShardFileSize: 4 * mib,
	}
}

// AdminListener stands for an admin socket that root connects to.
type AdminListener struct{ net.Listener }

// Accept implements net.Listener.
func (l AdminListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return admin.ConnFrom(admin.Peer{Local: true}, c), nil
}

// stop shuts the daemons down, as systemctl stop does.
func (s *site) stop(hosts ...*host) {
	for _, h := range hosts {
		if h.running() {
			h.process.cancel()
		}
	}
	for _, h := range hosts {
		if !h.running() {
			continue
		}
		select {
		case <-h.process.done:
			h.process.port.Close()
			h.process, h.group = nil, nil
		case <-time.After(stopTimeout):
			fail("hang", "the daemon of %s does not stop", h.name)
		}
	}
}

// crash leaves the files as kill -9 would. A goroutine cannot be killed, so the daemons are cut
// off and their files copied; then they are stopped and the copies put back.
func (s *site) crash(hosts ...*host) {
	hosts = slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return !h.running() })
	for _, h := range hosts {
		h.process.port.Close()
	}
	synctest.Wait()
	copies := map[*host]folder{}
	for _, h := range hosts {
		copies[h] = readFolder(h.dir)
	}
	s.repairDisk()
	s.stop(hosts...)
	for h, files := range copies {
		s.makeRoom(h)
		files.restore(h.dir, "")
		for rel, f := range files {
			if f != nil {
				must(os.Chtimes(h.path(rel), time.Time{}, f.modified))
			}
		}
	}
}
