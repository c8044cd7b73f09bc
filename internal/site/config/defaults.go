package config

import (
	"cmp"
	"net"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// DefaultPath is where redoubtd looks for its configuration.
const DefaultPath = "/etc/redoubt/redoubtd.yaml"

// DefaultPort is the port of the one TLS listener.
const DefaultPort = "7700"

// preset fills a value before the file is read over it, so that an explicit
// zero is a zero and is judged as one. docs/reference/configuration.md is generated
// from these defaults.
func (c *Config) preset() {
	c.DataDir = "/var/lib/redoubt"
	c.RunDir = "/run/redoubt"
	c.Identity = "/etc/redoubt/identity"
	c.Listen = "0.0.0.0:" + DefaultPort
	c.Log = Log{Level: "info", Format: "text"}
}

func (g *Group) preset() {
	g.Journal = Journal{Max: 4 * GiB, Segment: 64 * MiB, OnFull: "track", FullWait: Duration(30 * time.Second)}
	g.Redundancy = Redundancy{Data: 2, Parity: 1}
	g.SafeAt, g.RelayCopies, g.RelayWait = "secondary", 1, Duration(15*time.Minute)
	g.Capture = Capture{Mode: CaptureContinuous, Interval: Duration(10 * time.Second), Hold: Duration(time.Second)}
	g.Memory = 256 * MiB
	g.NBD.ReadMemory = 256 * MiB
	g.Verify.Every = Duration(7 * 24 * time.Hour)
	g.Hooks = Hooks{Time: Duration(30 * time.Second), Hold: Duration(time.Minute)}
}

func (t *Target) preset() {
	t.OwnerTimeout = Duration(3 * time.Second)
	t.Cache, t.ProductionMemory = 256*MiB, 512*MiB
	t.Scrub = Scrub{Every: Duration(7 * 24 * time.Hour)}
	t.Repair = Repair{Lag: Duration(time.Second)}
	t.Checks = Checks{Time: Duration(10 * time.Minute)}
	t.Hydrate = "auto"
	t.HydrateRate = 64 * MiB
	t.CompareRate = 256 * MiB
}

func (s *Scheduled) preset() {
	*s = Scheduled{At: "latest", Every: Duration(24 * time.Hour), Hash: true}
}

// derive fills what follows from other values, after the file was read.
func (c *Config) derive() {
	if _, port, err := net.SplitHostPort(c.Listen); err == nil && c.Name != "" && c.Advertise == "" {
		c.Advertise = net.JoinHostPort(c.Name, port)
	}
	c.Metrics.Listen = cmp.Or(c.Metrics.Listen, "unix:"+filepath.Join(c.RunDir, "metrics.sock"))
	if c.Console != nil {
		c.Console.derive(c.Advertise)
	}
	if c.Source == nil {
		return
	}
	for i := range c.Source.Groups {
		g := &c.Source.Groups[i]
		if g.Journal.Dir == "" && redoubt.ValidName("group", g.Name) == nil {
			g.Journal.Dir = c.NewGroup(g.Name).Journal.Dir
		}
	}
}

// NewGroup returns a group of this host that has all defaults, and no disks.
func (c *Config) NewGroup(name string) Group {
	g := Group{Name: name}
	g.preset()
	g.Journal.Dir = filepath.Join(c.DataDir, "groups", name, "journal")
	return g
}

// Defaults returns what a node of c's name and roles has if nothing else is said.
func (c *Config) Defaults() *Config {
	from := Config{Name: c.Name, Listen: c.Listen, RunDir: c.RunDir}
	from.derive()
	d := &Config{Name: c.Name, Advertise: from.Advertise, Metrics: from.Metrics}
	d.preset()
	if c.Source != nil {
		d.Source = &Source{}
	}
	if c.Runner != nil {
		d.Runner = &Runner{}
	}
	if c.Relay != nil {
		d.Relay = &Relay{}
	}
	if c.Target != nil {
		d.Target = &Target{}
		d.Target.preset()
	}
	if c.Console != nil {
		d.Console = c.Console.defaults(c.Advertise)
	}
	return d
}
