package site

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/loopback"
)

// Disk is a protected disk of the source.
type Disk struct {
	Name string
	Path string // image file
}

// Options says what to build.
type Options struct {
	BinDir  string // folder of redoubt and redoubtd
	Dir     string // new folder for everything; short, because of socket paths
	Targets int    // nodes of the secondary site; 0: 3
	Data    int    // k; 0: 2
	Parity  int    // m; 0: 1
	Group   string // name of the protection group
	Disks   []Disk
	// Others are further groups of the source, as they stand in its configuration, each in one line.
	Others []string
	// JournalMax and Segment bound the source's journal; empty: the defaults
	// of the product.
	JournalMax, Segment string
	JournalDir          string // empty: below the source's folder
	Preallocate         bool   // reserve the journal at the start
	FullWait            string // how long a write waits for room in the journal
	OnFull              string // what a full journal does; empty: the default of the product
	Listen              string // loopback address at which the disks are served over TCP, too
	// Clients are names in client certificates that may use the disks over TCP,
	// on a loopback port; empty: the unix socket only.
	Clients []string
	Shared  bool   // several clients may write to a disk
	Hooks   string // folder of the group's freeze hooks
	Checks  string // folder of the targets' check scripts
	Scripts string // folder of the targets' scripts for plans and alerts
	// CheckTime is the limit of a check script; empty: 8s.
	CheckTime string
	// Hosts are where the nodes live, the source first; empty: all on loopback.
	// NewTarget takes those behind the first targets.
	Hosts []Host
	// Loopback is the address of the nodes that have no Host; empty: NewLoopback.
	Loopback string
	// Unencrypted leaves encryption at rest off, as on an upgraded site.
	Unencrypted bool
	// SiteFlush makes "site" the default of production.flush, as "redoubt site init" does, so that a
	// standby takes over from a serving node that is stopped. It has no effect with Unencrypted.
	SiteFlush bool
}

// Host is a place with a network of its own.
type Host struct {
	Addr string   // under which the others reach it; empty: the site's Loopback
	In   []string // beginning of a command line that runs a program there
}

// Site is a source and the targets of its secondary site. It is for one
// goroutine, but for Call, which may be used by many.
type Site struct {
	Options
	Source  *Node
	Targets []*Node
	Ports   []int  // of source and targets, for Again
	nbdPort int    // of the source, for Clients
	hosts   []Host // where nobody lives yet
	named   int    // targets so far, those that are gone included

	lastPort *int // highest port handed out; copies of the Site share it
}

// Node is one host: a configuration and, while it runs, a process.
type Node struct {
	Name string
	Dir  string
	Addr string
	Env  []string // of the next Start, beside this process's own
	proc *process
	bin  string
	in   []string // see Host
	join string   // address of a member; empty: it is a founder

	Console string  // HOST:PORT; see ServeConsole
	relays  []*Node // see UseRelays
}

// New makes folders, certificates and configurations. It starts nothing.
func New(ctx context.Context, o Options) (*Site, error) {
	o.defaults()
	ports, err := freePorts(o.Loopback, loopback.FirstPort, o.Targets+2)
	if err != nil {
		return nil, err
	}
	s, err := lay(o, ports)
	if err != nil {
		return nil, err
	}
	if err := s.certificates(ctx); err != nil {
		return nil, err
	}
	if err := s.encrypt(ctx); err != nil {
		return nil, err
	}
	return s, s.configs()
}

// Again returns the site that New made in o.Dir before, with the same options, Loopback included.
func Again(o Options, ports []int) (*Site, error) {
	o.defaults()
	if len(ports) != o.Targets+2 {
		return nil, fmt.Errorf("got %d ports, but a site with %d nodes needs one per node and two more", len(ports), o.Targets)
	}
	return lay(o, ports)
}

func (o *Options) defaults() {
	o.Targets = cmp.Or(o.Targets, 3)
	if o.Data == 0 {
		o.Data, o.Parity = 2, 1
	}
	if o.Loopback == "" {
		o.Loopback = NewLoopback()
	}
}

// lay names the nodes of a site.
func lay(o Options, ports []int) (*Site, error) {
	s := &Site{Options: o, Ports: ports, hosts: o.Hosts, lastPort: new(slices.Max(ports))}
	for _, p := range []string{"redoubt", "redoubtd"} {
		if _, err := os.Stat(filepath.Join(o.BinDir, p)); err != nil {
			return nil, fmt.Errorf("a program is missing; run make build: %w", err)
		}
	}
	if len(o.Hosts) != 0 && len(o.Hosts) < o.Targets+1 {
		return nil, fmt.Errorf("%d test hosts are too few for one protected host and %d nodes", len(o.Hosts), o.Targets)
	}
	s.Source, s.nbdPort = s.node("s1", ports[0]), ports[o.Targets+1]
	for i := range o.Targets {
		s.Targets = append(s.Targets, s.node(fmt.Sprintf("t%d", i+1), ports[i+1]))
	}
	s.named = o.Targets
	return s, nil
}

// node prepares a node at the next host.
func (s *Site) node(name string, port int) *Node {
	var h Host
	if len(s.hosts) > 0 {
		h, s.hosts = s.hosts[0], s.hosts[1:]
	}
	return &Node{Name: name, Dir: filepath.Join(s.Dir, name), Addr: net.JoinHostPort(cmp.Or(h.Addr, s.Loopback), strconv.Itoa(port)),
		bin: filepath.Join(s.BinDir, "redoubtd"), in: h.In}
}

// Nodes returns the source and the targets.
func (s *Site) Nodes() []*Node { return append([]*Node{s.Source}, s.Targets...) }

func (s *Site) certificates(ctx context.Context) error {
	ca := filepath.Join(s.Dir, "ca")
	if err := s.run(ctx, "ca", "init", "--dir", ca, "--name", "demo"); err != nil {
		return err
	}
	for _, n := range s.Nodes() {
		if err := s.certificate(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

func (s *Site) certificate(ctx context.Context, n *Node) error {
	role := "target"
	if n == s.Source {
		role = "source"
	}
	if err := os.MkdirAll(n.Dir, 0o700); err != nil {
		return err
	}
	host, _, err := net.SplitHostPort(n.Addr)
	if err != nil {
		return err
	}
	return s.issue(ctx, role, n.Name, host, filepath.Join(n.Dir, "id"))
}

// NewTarget prepares a further node of the secondary site, which shall join at
// the member at. It starts nothing and invites nobody.
func (s *Site) NewTarget(ctx context.Context, at *Node) (*Node, error) {
	ports, err := s.newPorts(1)
	if err != nil {
		return nil, err
	}
	if len(s.Hosts) > 0 && len(s.hosts) == 0 {
		return nil, errors.New("no test host is left for another node")
	}
	s.named++
	n := s.node(fmt.Sprintf("t%d", s.named), ports[0])
	n.join = at.Addr
	if err := s.certificate(ctx, n); err != nil {
		return nil, err
	}
	s.Targets = append(s.Targets, n)
	return n, s.config(n)
}

// Replace prepares a target on the machine of one that is gone for good: another name
// at the same address. It starts nothing and invites nobody.
func (s *Site) Replace(ctx context.Context, gone, at *Node) (*Node, error) {
	s.named++
	n := &Node{Name: fmt.Sprintf("t%d", s.named), Addr: gone.Addr, bin: gone.bin, in: gone.in, join: at.Addr}
	n.Dir = filepath.Join(s.Dir, n.Name)
	if err := s.certificate(ctx, n); err != nil {
		return nil, err
	}
	s.Targets = append(s.Targets, n)
	return n, errors.Join(s.config(n), s.Forget(gone))
}

// Move gives targets that do not run other ports, and tells every configuration.
func (s *Site) Move(targets ...*Node) error {
	ports, err := s.newPorts(len(targets))
	if err != nil {
		return err
	}
	was := map[string]string{}
	for i, n := range targets {
		host, _, err := net.SplitHostPort(n.Addr)
		if err != nil {
			return err
		}
		addr := net.JoinHostPort(host, strconv.Itoa(ports[i]))
		was[n.Addr], n.Addr = addr, addr
	}
	for _, n := range s.Targets {
		if now, moved := was[n.join]; moved {
			n.join = now
		}
	}
	return s.configs()
}

// Forget takes a target that is gone for good out of the site, and out of the
// configuration with which the source starts the next time.
func (s *Site) Forget(gone *Node) error {
	gone.Kill()
	s.Targets = slices.DeleteFunc(s.Targets, func(n *Node) bool { return n == gone })
	return s.config(s.Source)
}

// SetDisks gives the source other disks, with its next start.
func (s *Site) SetDisks(disks ...Disk) error {
	s.Disks = disks
	return s.config(s.Source)
}

// Issue makes a certificate of the site's authority for a role and a name.
func (s *Site) Issue(ctx context.Context, role, name, dir string) error {
	return s.issue(ctx, role, name, s.Loopback, dir)
}

func (s *Site) issue(ctx context.Context, role, name, host, dir string) error {
	return s.run(ctx, "ca", "issue", "--ca", filepath.Join(s.Dir, "ca"), "--out", dir, "--role", role, "--name", name, "--host", host)
}

func (s *Site) configs() error {
	for _, n := range s.Nodes() {
		if err := s.config(n); err != nil {
			return err
		}
	}
	return nil
}

func (s *Site) config(n *Node) error {
	var boot []string
	for _, t := range s.Targets {
		if t.join == "" {
			boot = append(boot, fmt.Sprintf("{name: %s, address: %q}", t.Name, t.Addr))
		}
	}
	var b strings.Builder
	b.WriteString(n.common())
	if n.Console != "" {
		fmt.Fprintf(&b, "console: {listen: %q}\n", n.Console)
	}
	if n != s.Source && s.Scripts != "" {
		fmt.Fprintf(&b, "scripts: %q\n", s.Scripts)
	}
	switch {
	case n.join != "":
		fmt.Fprintf(&b, "target:\n  join: [%q]\n", n.join)
	case n != s.Source:
		fmt.Fprintf(&b, "target:\n  bootstrap: [%s]\n", strings.Join(boot, ", "))
	case len(s.Disks) == 0: // commands make its groups
		fmt.Fprintf(&b, "source:\n  targets: [%s]\n", s.targetsOf(n))
	default:
		fmt.Fprintf(&b, "source:\n  targets: [%s]\n  groups:\n    - name: %s\n", s.targetsOf(n), s.Group)
		fmt.Fprintf(&b, "      redundancy: {data: %d, parity: %d}\n", s.Data, s.Parity)
		s.journal(&b)
		s.nbd(&b)
		b.WriteString("      disks:\n")
		for _, d := range s.Disks {
			fmt.Fprintf(&b, "        - {name: %s, path: %s}\n", d.Name, d.Path)
		}
		if s.Hooks != "" {
			fmt.Fprintf(&b, "      hooks: {scripts: %s}\n", s.Hooks)
		}
		for _, g := range s.Others {
			fmt.Fprintf(&b, "    - %s\n", g)
		}
	}
	if n != s.Source && s.Checks != "" {
		fmt.Fprintf(&b, "  checks: {scripts: %s, time: %s}\n", s.Checks, cmp.Or(s.CheckTime, "8s"))
	}
	return os.WriteFile(n.Config(), []byte(b.String()), 0o600)
}

// common returns the keys that a configuration has in every role.
func (n *Node) common() string {
	return fmt.Sprintf("name: %s\ndata_dir: %s/data\nrun_dir: %s/run\nlisten: %q\nadvertise: %q\nidentity: %s/id\nlog: {level: info, format: text}\n",
		n.Name, n.Dir, n.Dir, n.Addr, n.Addr, n.Dir)
}

func (s *Site) journal(b *strings.Builder) {
	var parts []string
	if s.JournalMax != "" {
		parts = append(parts, "max: "+s.JournalMax)
	}
	if s.JournalDir != "" {
		parts = append(parts, "dir: "+s.JournalDir)
	}
	if s.Preallocate {
		parts = append(parts, "preallocate: true")
	}
	if s.FullWait != "" {
		parts = append(parts, "full_wait: "+s.FullWait)
	}
	if s.OnFull != "" {
		parts = append(parts, "on_full: "+s.OnFull)
	}
	if s.Segment != "" {
		parts = append(parts, "segment: "+s.Segment)
	}
	if parts != nil {
		fmt.Fprintf(b, "      journal: {%s}\n", strings.Join(parts, ", "))
	}
}

// nbd writes the group's NBD settings, if it has any.
func (s *Site) nbd(b *strings.Builder) {
	var parts []string
	switch {
	case s.Listen != "":
		parts = append(parts, fmt.Sprintf("listen: %q", s.Listen))
	case len(s.Clients) > 0:
		parts = append(parts, fmt.Sprintf("listen: \"%s:%d\", clients: [%s]", s.Loopback, s.nbdPort, strings.Join(s.Clients, ", ")))
	}
	if s.Shared {
		parts = append(parts, "shared: true")
	}
	if parts != nil {
		fmt.Fprintf(b, "      nbd: {%s}\n", strings.Join(parts, ", "))
	}
}

// Config returns the path of the node's configuration.
func (n *Node) Config() string { return filepath.Join(n.Dir, "redoubtd.yaml") }

// AdminSocket returns the path of the node's admin socket.
func (n *Node) AdminSocket() string { return filepath.Join(n.Dir, "run", "admin.sock") }

// LogPath returns the file that holds what the node said.
func (n *Node) LogPath() string { return filepath.Join(n.Dir, "log") }

// Close kills what still runs.
func (s *Site) Close() {
	if os.Getenv("GOCOVERDIR") != "" {
		time.Sleep(500 * time.Millisecond) // the daemons save their coverage; see cmd/redoubtd/cover.go
	}
	for _, n := range s.Nodes() {
		n.Kill()
	}
}
