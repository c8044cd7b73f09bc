package libvirt

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// reconnectSeconds is how long QEMU holds a guest's requests while a disk's server is away.
// After that the disk's error policy decides.
const reconnectSeconds = 600

// foreverSeconds replaces reconnectSeconds for a disk whose error policy would show the guest an
// error. Neither libvirt nor QEMU can change the policy of a running disk, so a machine that was
// protected while it ran keeps its old policy until it is shut down.
const foreverSeconds = math.MaxInt32

// These begin the names of the block nodes that KeepConnected adds: those that wait for
// reconnectSeconds, and those that wait for foreverSeconds.
const (
	ownNode     = "redoubt-"
	patientNode = "redoubt_"
)

// delayFor returns how many seconds the requests to a running disk must wait for its server.
func delayFor(driver *libvirtxml.DomainDiskDriver) int {
	if driver != nil && driver.ErrorPolicy == "stop" && cmp.Or(driver.RErrorPolicy, "stop") == "stop" {
		return reconnectSeconds
	}
	return foreverSeconds
}

// waitsLongEnough reports whether libvirt's own connection to the export s waits as delayFor demands.
func waitsLongEnough(s *libvirtxml.DomainDiskSource, driver *libvirtxml.DomainDiskDriver) bool {
	if s.Network.Reconnect == nil {
		return false
	}
	delay, err := strconv.Atoi(s.Network.Reconnect.Delay)
	return err == nil && delay >= delayFor(driver)
}

// NBDMirror is NBDDisk for the copy of a running disk, which keeps that disk's error policy.
func NBDMirror(socket, export string, running *libvirtxml.DomainDiskDriver) libvirtxml.DomainDisk {
	k := NBDDisk(socket, export)
	k.Source.Network.Reconnect.Delay = strconv.Itoa(delayFor(running))
	return k
}

// NBDDisk returns a disk without a target that is an export on a unix socket. Its guest
// waits for a server that is away, and is paused rather than shown an error.
func NBDDisk(socket, export string) libvirtxml.DomainDisk {
	return libvirtxml.DomainDisk{
		Device: "disk",
		Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: "raw", ErrorPolicy: "stop", RErrorPolicy: "stop"},
		Source: &libvirtxml.DomainDiskSource{Network: &libvirtxml.DomainDiskSourceNetwork{
			Protocol:  "nbd",
			Name:      export,
			Hosts:     []libvirtxml.DomainDiskSourceHost{{Transport: "unix", Socket: socket}},
			Reconnect: &libvirtxml.DomainDiskSourceNetworkReconnect{Delay: strconv.Itoa(reconnectSeconds)},
		}},
	}
}

// SocketOf returns the unix socket of s if s, which may be nil, is an NBD export on one, or else "".
func SocketOf(s *libvirtxml.DomainDiskSource) string {
	if s == nil || s.Network == nil {
		return ""
	}
	if n := s.Network; n.Protocol == "nbd" && len(n.Hosts) == 1 {
		return n.Hosts[0].Socket
	}
	return ""
}

// IsExport reports whether s, which may be nil, is an export on socket.
func IsExport(s *libvirtxml.DomainDiskSource, socket string) bool {
	return socket != "" && SocketOf(s) == socket
}

// IsPlain reports whether the guest sees exactly the bytes of the disk's source.
func IsPlain(k libvirtxml.DomainDisk) bool {
	return Format(k) == "raw" && k.Source.Slices == nil && !Encrypted(k)
}

// KeepConnected makes a domain's disks on socket, and copies under way to it, outlive a restart
// of their server. A disk whose XML does not say so, as always before libvirt 9.2, gets a second
// connection that waits, and leaves libvirt's idle. Call it after each start and before a pivot;
// and after a disk has left the socket, which closes that connection. It can be repeated.
func (c *Conn) KeepConnected(ctx context.Context, name, socket string) error {
	d, err := c.Inspect(ctx, name)
	if err != nil || d.State == Off {
		return err
	}
	v, err := c.Versions(ctx)
	if err != nil {
		return err
	}
	impatient, connected := impatientSources(d.Live, socket)
	// QMP taints the domain. Avoid it unless there is a connection to add, or may be one to close.
	noneToClose := v.HasReconnect() && (connected || !v.HasRawNodes())
	if len(impatient) == 0 && noneToClose {
		return nil
	}
	nodes, err := c.blockNodes(ctx, name)
	if err != nil {
		return err
	}
	for _, k := range impatient {
		if _, ok := nodes[formatNode(k.Source)]; !ok && v.HasReconnect() {
			continue // the connection cannot be replaced; the next start takes it from the definition
		}
		if err := c.reconnecting(ctx, name, k.Source, k.Driver, nodes); err != nil {
			return err
		}
	}
	for node := range nodes {
		format, ours := strings.CutPrefix(node, ownNode)
		if !ours {
			format, ours = strings.CutPrefix(node, patientNode)
		}
		if ours && nodes[format].Name == "" {
			if err := c.QMP(ctx, name, "blockdev-del", map[string]any{"node-name": node}, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// impatientSources returns the exports on socket, of disks and of their copies, whose XML does not
// make them wait long enough. Each comes with its disk's driver. connected says that d has any export.
func impatientSources(d *libvirtxml.Domain, socket string) (out []libvirtxml.DomainDisk, connected bool) {
	for _, disk := range d.Devices.Disks {
		sources := []*libvirtxml.DomainDiskSource{disk.Source}
		if disk.Mirror != nil {
			sources = append(sources, disk.Mirror.Source)
		}
		for _, s := range sources {
			if !IsExport(s, socket) {
				continue
			}
			connected = true
			// A new connection would lose a slice, and can crash QEMU below another format.
			if !waitsLongEnough(s, disk.Driver) && (s != disk.Source || IsPlain(disk)) {
				out = append(out, libvirtxml.DomainDisk{Source: s, Driver: disk.Driver})
			}
		}
	}
	return out, connected
}

type blockNode struct {
	Name         string `json:"node-name"`
	ReadOnly     bool   `json:"ro"`
	DetectZeroes string `json:"detect_zeroes"`
	Cache        struct {
		Direct  bool `json:"direct"`
		NoFlush bool `json:"no-flush"`
	} `json:"cache"`
}

// blockNodes returns the block nodes of a running domain, by name.
func (c *Conn) blockNodes(ctx context.Context, name string) (map[string]blockNode, error) {
	var list []blockNode
	err := c.QMP(ctx, name, "query-named-block-nodes", map[string]any{"flat": true}, &list)
	nodes := map[string]blockNode{}
	for _, n := range list {
		nodes[n.Name] = n
	}
	return nodes, err
}

func formatNode(s *libvirtxml.DomainDiskSource) string {
	return fmt.Sprintf("libvirt-%d-format", s.Index)
}

// reconnecting puts a connection that waits below libvirt's format node of s.
func (c *Conn) reconnecting(ctx context.Context, name string, s *libvirtxml.DomainDiskSource, driver *libvirtxml.DomainDiskDriver, nodes map[string]blockNode) error {
	format, ok := nodes[formatNode(s)]
	if !ok {
		return fmt.Errorf("the QEMU process of VM %s has no block node %d for disk %s", name, s.Index, s.Network.Name)
	}
	own, delay := ownNode+format.Name, delayFor(driver)
	if delay == foreverSeconds {
		own = patientNode + format.Name
	}
	if _, ok := nodes[own]; !ok {
		err := c.QMP(ctx, name, "blockdev-add", map[string]any{
			"driver": "nbd", "node-name": own, "read-only": format.ReadOnly, "cache": format.Cache, "discard": "unmap",
			"server": map[string]any{"type": "unix", "path": s.Network.Hosts[0].Socket}, "export": s.Network.Name,
			"reconnect-delay": delay,
		}, nil)
		if err != nil {
			if now, _ := c.blockNodes(ctx, name); now[own].Name == "" { // otherwise another caller was faster
				return err
			}
		}
	}
	// A reopening stops QEMU's monitor until the disk's requests are answered, and those that
	// wait for a fenced disk never are.
	if below, err := c.nodeBelow(ctx, name, format.Name); err != nil || below == own {
		return err
	}
	return c.reopenRaw(ctx, name, format, own, driver.Discard)
}

// reopenRaw puts a raw format node on the node below, and sets whether it passes discards on.
func (c *Conn) reopenRaw(ctx context.Context, name string, format blockNode, below, discard string) error {
	// What is not repeated here would fall back to QEMU's default.
	return c.QMP(ctx, name, "blockdev-reopen", map[string]any{"options": []any{map[string]any{
		"driver": "raw", "node-name": format.Name, "file": below, "read-only": format.ReadOnly, "cache": format.Cache,
		"discard": cmp.Or(discard, "ignore"), "detect-zeroes": format.DetectZeroes,
	}}}, nil)
}

// nodeBelow returns the block node that a format node keeps its data in.
func (c *Conn) nodeBelow(ctx context.Context, name, format string) (string, error) {
	var nodes []struct {
		blockNode
		Below blockNode `json:"parent"`
	}
	err := c.QMP(ctx, name, "query-blockstats", map[string]any{"query-nodes": true}, &nodes)
	for _, n := range nodes {
		if n.Name == format {
			return n.Below.Name, nil
		}
	}
	return "", err
}
