package proxmox

// This file reads the cluster file system. A VM is on the node in whose folder its configuration is.

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
)

// The folders of a node that hold the configurations.
const (
	vmFolder        = "qemu-server"
	containerFolder = "lxc"
)

var validID = regexp.MustCompile(`^[1-9][0-9]{0,8}$`)

// Guest is a VM or a container.
type Guest struct {
	ID, Name, Node, Pool string
	Tags                 []string
	Container, Template  bool
	UUID                 uuid.UUID // the Identity of a VM
}

func unavailable(err error) error {
	return &redoubt.Error{Op: "read", Object: "/etc/pve", Err: fmt.Errorf("the cluster file system of Proxmox is not available: %w: %w", err, redoubt.ErrUnavailable),
		Hint: "check it with systemctl status pve-cluster, and check that redoubtd runs as root"}
}

// node returns the name of this node.
func (c *Conn) node() (string, error) {
	target, err := os.Readlink(c.root + "/etc/pve/local")
	if err != nil {
		return "", unavailable(err)
	}
	return filepath.Base(target), nil
}

// checkMissing returns nil if err is nil, or says that a file is missing from a mounted /etc/pve.
func (c *Conn) checkMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		_, err = c.node()
	} else if err != nil {
		err = unavailable(err)
	}
	return err
}

// read returns a file of /etc/pve, and whether it exists.
func (c *Conn) read(path ...string) (text string, exists bool, _ error) {
	data, err := os.ReadFile(filepath.Join(c.root+"/etc/pve", filepath.Join(path...)))
	return string(data), err == nil, c.checkMissing(err)
}

// list returns the names in a folder of /etc/pve, which need not exist.
func (c *Conn) list(path ...string) (names []string, _ error) {
	entries, err := os.ReadDir(filepath.Join(c.root+"/etc/pve", filepath.Join(path...)))
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, c.checkMissing(err)
}

// load returns a guest's configuration, or nil if it is not in that folder.
func (c *Conn) load(node, folder, vmid string) (Config, error) {
	if !validID.MatchString(vmid) {
		return nil, nil
	}
	text, exists, err := c.read("nodes", node, folder, vmid+".conf")
	if !exists {
		return nil, err
	}
	return ParseConfig(text)
}

// each calls f for the guests in a folder of each of the nodes.
func (c *Conn) each(nodes []string, folder string, f func(node, vmid string, conf Config)) error {
	for _, node := range nodes {
		files, err := c.list("nodes", node, folder)
		if err != nil {
			return err
		}
		for _, file := range files {
			vmid, ok := strings.CutSuffix(file, ".conf")
			if !ok {
				continue
			}
			if conf, err := c.load(node, folder, vmid); err != nil {
				return err
			} else if conf != nil {
				f(node, vmid, conf)
			}
		}
	}
	return nil
}

// eachLocal calls f for the VMs of this node.
func (c *Conn) eachLocal(f func(vmid string, conf Config)) error {
	node, err := c.node()
	if err != nil {
		return err
	}
	return c.each([]string{node}, vmFolder, func(_, vmid string, conf Config) { f(vmid, conf) })
}

// Config returns the whole configuration of a VM on this node.
func (c *Conn) Config(vmid string) (Config, error) {
	node, err := c.node()
	if err != nil {
		return nil, err
	}
	conf, err := c.load(node, vmFolder, vmid)
	if conf != nil || err != nil {
		return conf, err
	}
	c.forgetRun(vmid)
	return nil, &redoubt.Error{Op: "inspect VM", Object: vmid, Err: fmt.Errorf("node %s has no VM with this VMID: %w", node, redoubt.ErrNotFound),
		Hint: "qm list shows the VMs of this node"}
}

// locate finds a VM in the cluster. conf is nil if there is none with that identity. otherNode is
// empty if the VM is on this node.
func (c *Conn) locate(id uuid.UUID) (vmid string, conf Config, otherNode string, _ error) {
	self, err := c.node()
	if err != nil {
		return "", nil, "", err
	}
	nodes, err := c.list("nodes")
	if err != nil {
		return "", nil, "", err
	}
	if vmid, err = c.vmidOf(id, nodes); err != nil {
		return "", nil, "", err
	}
	// This node comes first because it is the usual case, and again last in case the VM has just arrived.
	for _, node := range slices.Concat([]string{self}, nodes, []string{self}) {
		switch conf, err := c.load(node, vmFolder, vmid); {
		case err != nil:
			return "", nil, "", err
		case conf == nil, conf.identity(vmid) != id:
		case node == self:
			return vmid, conf, "", nil
		default:
			return vmid, conf, node, nil
		}
	}
	return "", nil, "", nil
}

// vmidOf returns "" for an unknown identity. It reads all configurations only if it has never seen the VM.
func (c *Conn) vmidOf(id uuid.UUID, nodes []string) (vmid string, err error) {
	c.mu.Lock()
	vmid = c.ids[id]
	c.mu.Unlock()
	if vmid != "" {
		return vmid, nil
	}
	found := map[uuid.UUID]string{}
	err = c.each(nodes, vmFolder, func(_, vmid string, conf Config) { found[conf.identity(vmid)] = vmid })
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(c.ids, found)
	return found[id], err
}

// Guests returns the VMs and containers of the whole cluster, by ID.
func (c *Conn) Guests() (out []Guest, _ error) {
	nodes, err := c.list("nodes")
	if err != nil {
		return nil, err
	}
	users, _, err := c.read("user.cfg")
	if err != nil {
		return nil, err
	}
	pools := map[string]string{}
	for line := range strings.Lines(users) { // pool:NAME:COMMENT:VMIDS:STORAGES:
		if f := strings.Split(strings.TrimSpace(line), ":"); len(f) > 3 && f[0] == "pool" {
			for vmid := range strings.SplitSeq(f[3], ",") {
				pools[vmid] = f[1]
			}
		}
	}
	for _, folder := range []string{vmFolder, containerFolder} {
		err := c.each(nodes, folder, func(node, vmid string, conf Config) {
			g := Guest{ID: vmid, Name: cmp.Or(conf["name"], conf["hostname"]), Node: node, Pool: pools[vmid], Tags: conf.ownTags(),
				Container: folder == containerFolder, Template: isTrue(conf["template"])}
			if !g.Container {
				g.UUID = conf.identity(vmid)
			}
			out = append(out, g)
		})
		if err != nil {
			return nil, err
		}
	}
	slices.SortFunc(out, func(a, b Guest) int { return byNumber(a.ID, b.ID) })
	return out, nil
}

// byNumber compares names that differ only in a number at their end.
func byNumber(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b)) }

// Nodes returns the name of this node, and those of all members of its cluster, including the ones that are down.
func (c *Conn) Nodes() (local string, all []string, err error) {
	if local, err = c.node(); err != nil {
		return "", nil, err
	}
	m, err := c.members()
	if err != nil {
		return "", nil, err
	}
	if len(m.Nodelist) == 0 {
		return local, []string{local}, nil
	}
	return local, slices.Sorted(maps.Keys(m.Nodelist)), nil
}

// membership is empty on a node that is not in a cluster.
type membership struct {
	Cluster  *struct{ Quorate int }
	Nodelist map[string]any
}

func (c *Conn) members() (m membership, _ error) {
	text, exists, err := c.read(".members")
	if !exists {
		return m, err
	}
	if err := json.Unmarshal([]byte(text), &m); err != nil {
		return m, unavailable(err)
	}
	return m, nil
}

// checkQuorum returns an error if /etc/pve may be out of date.
func (c *Conn) checkQuorum(vmid string) error {
	m, err := c.members()
	if err != nil || m.Cluster == nil || m.Cluster.Quorate != 0 {
		return err
	}
	return &redoubt.Error{Op: "inspect VM", Object: vmid, Hint: "check the cluster with pvecm status",
		Err: fmt.Errorf("this Proxmox node has no quorum, so the VM may be running on another node: %w", redoubt.ErrUnavailable)}
}

// section returns the settings below a header such as "vm: 101" in a file such as storage.cfg.
// It returns nil if there is no such header. An empty kind matches any.
func section(text, kind, name string) (settings map[string]string) {
	for line := range strings.Lines(text) {
		trimmed := strings.TrimSpace(line)
		switch indented := line[0] == ' ' || line[0] == '\t'; {
		case strings.HasPrefix(trimmed, "#"):
		case settings != nil && (trimmed == "" || !indented):
			return settings
		case settings != nil:
			key := strings.Fields(trimmed)[0]
			settings[key] = strings.TrimSpace(trimmed[len(key):])
		case !indented:
			if k, n, _ := strings.Cut(trimmed, ":"); (kind == "" || k == kind) && strings.TrimSpace(n) == name {
				settings = map[string]string{}
			}
		}
	}
	return settings
}
