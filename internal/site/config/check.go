package config

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// maxSocketPath is the longest path of a unix socket, in bytes.
const maxSocketPath = 107

// Check returns every rule that c breaks; Line and Column are not set. It
// looks at c only, not at the host: what a path leads to is found out when it
// is opened.
func Check(c *Config) Faults {
	k := &checker{}
	k.CheckName("name", "node", c.Name)
	k.path("data_dir", c.DataDir)
	k.path("run_dir", c.RunDir)
	k.path("identity", c.Identity)
	k.hostPort("listen", c.Listen, false)
	if c.Advertise != "" || len(k.Faults) == 0 { // it follows from name and listen
		k.hostPort("advertise", c.Advertise, true)
	}
	k.sockets(c)
	k.oneOf("log.level", c.Log.Level, "debug", "info", "warn", "error")
	k.oneOf("log.format", c.Log.Format, "text", "json")
	k.metrics(c.Metrics.Listen)
	if c.Hypervisor != "" {
		k.oneOf("hypervisor", c.Hypervisor, "libvirt", "proxmox")
	}
	k.libvirt(c.Libvirt)
	if c.Scripts != "" {
		k.path("scripts", c.Scripts)
	}
	if c.Runner != nil {
		k.runner(c)
	} else if c.Source == nil && c.Target == nil && c.Relay == nil {
		k.Add("", "the configuration has no role", "add a source section to protect disks, or a target section to run a secondary node")
	}
	if c.Source != nil {
		k.source(c)
	}
	if c.Target != nil {
		k.target(c)
	}
	if c.Relay != nil {
		k.relay(c.Relay)
	}
	if c.Console != nil {
		k.console(c)
	}
	return k.Faults
}

type checker struct{ Faults }

func (k *checker) path(key, s string) {
	switch {
	case s == "":
		k.Add(key, "is missing", "")
	case !filepath.IsAbs(s):
		k.Add(key, strconv.Quote(s)+" is a relative path", "use an absolute path")
	}
}

func (k *checker) hostPort(key, s string, needHost bool) {
	host, port, err := net.SplitHostPort(s)
	n, perr := strconv.ParseUint(port, 10, 16)
	switch {
	case s == "":
		k.Add(key, "is missing", "HOST:PORT")
	case err != nil || perr != nil:
		k.Add(key, strconv.Quote(s)+" is not of the form HOST:PORT", "use an address such as host1:"+DefaultPort+", or [2001:db8::1]:"+DefaultPort)
	case needHost && n == 0:
		k.Add(key, "other computers cannot connect to port 0", "")
	case needHost && (host == "" || host == "0.0.0.0" || host == "::"):
		k.Add(key, strconv.Quote(s)+" does not name a specific host", "use an address that other computers can connect to")
	}
}

func (k *checker) oneOf(key, s string, allowed ...string) {
	if !slices.Contains(allowed, s) {
		k.Add(key, strconv.Quote(s)+" is not valid", "one of "+strings.Join(allowed, ", "))
	}
}

func (k *checker) metrics(s string) {
	if p, ok := strings.CutPrefix(s, "unix:"); ok {
		k.path("metrics.listen", p)
	} else if s != "off" {
		k.hostPort("metrics.listen", s, false)
	}
}

// sockets checks the longest path of a socket that the daemon will make.
func (k *checker) sockets(c *Config) {
	longest := c.AdminSocket()
	consider := func(p string) {
		if len(p) > len(longest) {
			longest = p
		}
	}
	if c.Source != nil {
		for _, g := range c.Source.Groups {
			consider(c.NBDSocket(g.Name))
		}
	}
	if c.Target != nil || c.Runner != nil {
		consider(c.ExportSocket(strings.Repeat("x", 40)))
	}
	if len(longest) > maxSocketPath {
		k.Add("run_dir", fmt.Sprintf("the socket path %s has %d bytes, but the kernel allows only %d", longest, len(longest), maxSocketPath), "use a shorter run_dir")
	}
	if p := strings.TrimPrefix(c.Metrics.Listen, "unix:"); len(p) > maxSocketPath && !strings.HasPrefix(p, c.RunDir) {
		k.Add("metrics.listen", "the path is too long for a socket", fmt.Sprintf("use a path of at most %d bytes", maxSocketPath))
	}
}

func (k *checker) size(key string, s, lo, hi Size) {
	if s < lo || s > hi {
		k.Add(key, s.String()+" is out of range", fmt.Sprintf("use a value from %s to %s", lo, hi))
	}
}

func (k *checker) duration(key string, d, lo, hi Duration) {
	if d < lo || d > hi {
		k.Add(key, d.String()+" is out of range", fmt.Sprintf("use a value from %s to %s", lo, hi))
	}
}

func (k *checker) target(c *Config) {
	t := c.Target
	if t.KeyFile != "" {
		k.path("target.key_file", t.KeyFile)
		if rel, err := filepath.Rel(c.DataDir, t.KeyFile); err == nil && filepath.IsLocal(rel) {
			k.Add("target.key_file", "is inside data_dir, so a stolen disk would hold its own key", "use a path on another device")
		}
	}
	k.duration("target.owner_timeout", t.OwnerTimeout, Duration(500*time.Millisecond), Duration(5*time.Minute))
	k.size("target.cache", t.Cache, 16*MiB, TiB)
	if !slices.Contains([]string{"none", "auto", "failover", "all"}, t.Hydrate) {
		k.Add("target.hydrate", strconv.Quote(t.Hydrate)+" is not valid", "use none, auto, failover or all")
	}
	k.size("target.hydrate_rate", t.HydrateRate, MiB, TiB)
	if t.Quota != 0 {
		k.size("target.quota", t.Quota, GiB, 1<<20*GiB)
	}
	if rate := t.Scrub.Rate; rate != nil && *rate != 0 {
		k.size("target.scrub.rate", *rate, 64*KiB, 16*GiB)
	}
	k.duration("target.scrub.every", t.Scrub.Every, Duration(time.Minute), Duration(365*24*time.Hour))
	if t.Repair.Rate != nil {
		k.size("target.repair.rate", *t.Repair.Rate, MiB, 16*GiB)
	}
	k.size("target.production_memory", t.ProductionMemory, 64*MiB, TiB)
	k.duration("target.repair.lag", t.Repair.Lag, Duration(10*time.Millisecond), Duration(time.Minute))
	if t.RescueRoot != "" {
		k.path("target.rescue_root", t.RescueRoot)
	}
	k.checks(t.Checks)
	k.size("target.compare_rate", t.CompareRate, MiB, 16*GiB)
	if t.Domain != "" {
		k.CheckName("target.domain", "domain", t.Domain)
	}
	for i, a := range t.Join {
		k.hostPort(fmt.Sprintf("target.join[%d]", i), a, true)
	}
	switch {
	case len(t.Join) > 0 && len(t.Bootstrap) > 0:
		k.Add("target.join", "cannot be combined with target.bootstrap", "use bootstrap to create a cluster, or join to join an existing one")
		return
	case len(t.Join) > 0:
		return
	case len(t.Bootstrap) == 0:
		k.Add("target.bootstrap", "is missing", "list all secondary nodes, including this one: [{name: t1, address: t1:7700}, …]; or set target.join to join an existing cluster")
		return
	}
	names, addrs := map[string]string{}, map[string]string{}
	self := false
	for i, n := range t.Bootstrap {
		key := fmt.Sprintf("target.bootstrap[%d]", i)
		k.CheckName(key+".name", "node", string(n.Name))
		k.hostPort(key+".address", n.Address, true)
		k.CheckUnique(names, string(n.Name), key+".name")
		k.CheckUnique(addrs, n.Address, key+".address")
		if string(n.Name) != c.Name {
			continue
		}
		self = true
		if n.Address != c.Advertise {
			k.Add(key+".address", fmt.Sprintf("this node's address is listed as %s, but its advertise address is %s", n.Address, c.Advertise), "the two addresses must be the same, so that the other nodes can reach this node")
		}
	}
	if !self {
		k.Add("target.bootstrap", "does not list this node, "+strconv.Quote(c.Name), "the list must name all nodes, and be the same on each")
	}
}

func (k *checker) checks(c Checks) {
	if c.Scripts != "" {
		k.path("target.checks.scripts", c.Scripts)
	}
	k.duration("target.checks.time", c.Time, Duration(time.Second), Duration(24*time.Hour))
	for i, s := range c.Schedule {
		key := fmt.Sprintf("target.checks.schedule[%d]", i)
		k.CheckName(key+".group", "group", s.Group)
		k.CheckName(key+".script", "script", s.Script)
		k.oneOf(key+".at", s.At, "latest", "latest-app", "latest-clean")
		k.duration(key+".every", s.Every, Duration(time.Minute), Duration(365*24*time.Hour))
	}
}
