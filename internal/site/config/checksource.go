package config

import (
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"time"
)

func (k *checker) source(c *Config) {
	s := c.Source
	if len(s.Targets) == 0 {
		k.Add("source.targets", "is missing", "list the secondary nodes: [t1:7700, t2:7700, t3:7700]")
	}
	k.sourceTargets(s.Targets)
	k.remoteDisks(s.RemoteDisks)
	names, dirs, paths := map[string]string{}, map[string]string{}, map[string]string{}
	for i, g := range s.Groups {
		key := fmt.Sprintf("source.groups[%d]", i)
		k.CheckName(key+".name", "group", g.Name)
		k.CheckUnique(names, g.Name, key+".name")
		if s := c.NBDSocket(g.Name); s == c.AdminSocket() || "unix:"+s == c.Metrics.Listen {
			k.Add(key+".name", strconv.Quote(g.Name)+" would give the group's NBD socket the same path as the daemon's admin or metrics socket", "choose another name")
		}
		k.settings(key, g)
		k.captureFits(key, g)
		k.labels(key+".labels", g.Labels)
		k.CheckUnique(dirs, clean(g.Journal.Dir), key+".journal.dir")
		k.disks(key+".disks", g.Disks, paths)
	}
}

// settings checks the values of GroupKeys.
func (k *checker) settings(key string, g Group) {
	k.journal(key+".journal", g.Journal)
	k.redundancy(key+".redundancy", g.Redundancy)
	k.size(key+".memory", g.Memory, 16*MiB, TiB)
	k.nbd(key+".nbd", g.NBD)
	if g.Verify.Rate != 0 {
		k.size(key+".verify.rate", g.Verify.Rate, MiB, 16*GiB)
	}
	k.oneOf(key+".safe_at", g.SafeAt, "secondary", "relay")
	k.oneOf(key+".relay_copies", strconv.Itoa(g.RelayCopies), "1", "2")
	k.duration(key+".relay_wait", g.RelayWait, Duration(time.Second), Duration(365*24*time.Hour))
	if g.Verify.Every != 0 {
		k.duration(key+".verify.every", g.Verify.Every, Duration(time.Minute), Duration(365*24*time.Hour))
	}
	k.hooks(key+".hooks", g.Hooks)
	k.link(key+".link", g.Link)
	k.capture(key+".capture", g.Capture)
	if g.Lease != 0 {
		k.duration(key+".lease", g.Lease, Duration(15*time.Second), Duration(24*time.Hour))
	}
	if g.BookmarkEvery != 0 {
		k.duration(key+".bookmark_every", g.BookmarkEvery, Duration(time.Minute), Duration(7*24*time.Hour))
	}
}

// nbd checks NBD over TCP: with clients it is TLS, without it must not leave
// the host.
func (k *checker) nbd(key string, n NBD) {
	k.size(key+".read_memory", n.ReadMemory, MiB, TiB)
	seen := map[string]string{}
	for i, name := range n.Clients {
		at := fmt.Sprintf("%s.clients[%d]", key, i)
		k.CheckName(at, "client", name)
		k.CheckUnique(seen, name, at)
	}
	if n.Listen == "" {
		if len(n.Clients) > 0 {
			k.Add(key+".listen", "is missing", "nbd.clients needs a TCP address, such as 0.0.0.0:10809")
		}
		return
	}
	host, _, err := net.SplitHostPort(n.Listen)
	if ip := net.ParseIP(host); len(n.Clients) == 0 && err == nil && (ip == nil || !ip.IsLoopback()) {
		k.Add(key+".listen", strconv.Quote(n.Listen)+" is not a loopback address",
			"without TLS, use a loopback address such as 127.0.0.1:10809; to serve other hosts over TLS, list their certificate names in clients: [NAME]")
		return
	}
	k.hostPort(key+".listen", n.Listen, false)
}

func (k *checker) hooks(key string, h Hooks) {
	seen := map[string]string{}
	for i, m := range h.Mounts {
		at := fmt.Sprintf("%s.mounts[%d]", key, i)
		k.path(at, m)
		k.CheckUnique(seen, clean(m), at)
		if clean(m) == "/" {
			k.Add(at, "the root file system cannot be frozen", "freezing the root file system would block the daemon")
		}
	}
	if h.Scripts != "" {
		k.path(key+".scripts", h.Scripts)
	}
	k.duration(key+".time", h.Time, Duration(time.Second), Duration(10*time.Minute))
	k.duration(key+".hold", h.Hold, h.Time, Duration(time.Hour))
}

func (k *checker) journal(key string, j Journal) {
	if j.Dir != "" { // empty only if the group has no valid name, which is said
		k.path(key+".dir", j.Dir)
	}
	k.size(key+".segment", j.Segment, MiB, GiB)
	k.size(key+".max", j.Max, 4*MiB, 64*TiB)
	if j.Max < 4*j.Segment {
		k.Add(key+".max", fmt.Sprintf("a journal of %s holds fewer than four segments of %s, which is too small", j.Max, j.Segment), "increase journal.max or decrease journal.segment")
	}
	k.oneOf(key+".on_full", j.OnFull, "track", "block")
	k.duration(key+".full_wait", j.FullWait, 0, Duration(time.Hour))
}

func (k *checker) redundancy(key string, r Redundancy) {
	if r.Data < 1 || r.Data > 16 {
		k.Add(key+".data", strconv.Itoa(r.Data)+" is out of range", "use 1 to 16 data shards")
	}
	if r.Parity < 1 || r.Parity > 8 {
		k.Add(key+".parity", strconv.Itoa(r.Parity)+" is out of range", "use 1 to 8 parity shards; the data survives the loss of that many nodes")
	}
}

func (k *checker) disks(key string, disks []Disk, paths map[string]string) {
	if len(disks) == 0 {
		k.Add(key, "is missing", "a group needs at least one disk: [{name: root, path: /srv/root.img}]")
	}
	names := map[string]string{}
	for i, d := range disks {
		at := fmt.Sprintf("%s[%d]", key, i)
		k.CheckName(at+".name", "disk", d.Name)
		k.CheckUnique(names, d.Name, at+".name")
		if d.Captured() {
			k.capturedDisk(at, d)
			continue
		}
		k.path(at+".path", d.Path)
		k.CheckUnique(paths, clean(d.Path), at+".path")
		if d.Format != "" && d.Format != "raw" {
			k.Add(at+".format", strconv.Quote(d.Format)+" is not supported", "use raw or remove the key; convert other formats with: qemu-img convert -O raw")
		}
	}
}

func clean(p string) string {
	if p == "" {
		return ""
	}
	return filepath.Clean(p)
}
