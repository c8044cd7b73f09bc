package proxmox

// A fenced VM has "lock: create" in its configuration. qm start, the start at boot and the HA manager all
// respect it, it needs no daemon of ours, and it is the only lock that the HA manager does not remove when
// it recovers a VM from a dead node. A tag distinguishes it from the lock of a VM that is being restored.
//
// Only the VM's node can set the lock. Any node can tell the HA manager to ignore the VM, so that is done
// too, and a prefix of the resource's comment records that we did it.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
)

const (
	fenceLock = "create"
	fenceMark = "redoubt-fenced"
)

// ErrLocked says that an operation of Proxmox, such as a backup, has locked the VM.
var ErrLocked = errors.New("the VM is locked")

// LockPath returns the file on which Proxmox holds a flock while it changes a VM.
func (c *Conn) LockPath(vmid string) string {
	return c.root + "/run/lock/qemu-server/lock-" + vmid + ".conf"
}

// Busy returns an error that wraps ErrLocked if the VM has a lock other than our fence or that of hibernation.
func (c *Conn) Busy(vmid string) error {
	conf, err := c.Config(vmid)
	if err != nil {
		return err
	}
	return conf.busy(vmid)
}

func (c Config) busy(vmid string) error {
	if lock := c["lock"]; lock != "" && lock != "suspended" && !c.fenced() {
		return &redoubt.Error{Op: "use VM", Object: vmid, Err: fmt.Errorf("%w by Proxmox (%.32s)", ErrLocked, lock),
			Hint: "wait for the task to finish; if no task is running, remove the lock with: qm unlock " + vmid}
	}
	return nil
}

func (c Config) marked() bool { return slices.Contains(c.tags(), fenceMark) }

func (c Config) fenced() bool { return c["lock"] == fenceLock && c.marked() }

// Fenced reports whether a VM on this node has our lock.
func (c *Conn) Fenced(vmid string) (bool, error) {
	conf, err := c.Config(vmid)
	return conf.fenced(), err
}

// set runs qm set, unless the VM is busy.
func (c *Conn) set(ctx context.Context, vmid string, conf Config, options ...string) error {
	if err := conf.busy(vmid); err != nil {
		return err
	}
	return c.qm(ctx, conf.setCommand(vmid, options...)...)
}

// setCommand skips only a lock that it has seen. Otherwise qm refuses if a task has locked the VM meanwhile.
func (c Config) setCommand(vmid string, options ...string) []string {
	if c["lock"] != "" {
		return append([]string{"set", vmid, "--skiplock", "1"}, options...)
	}
	return append([]string{"set", vmid}, options...)
}

// Fence prevents a VM from being started, or allows it again. It does not stop the VM. It runs no program
// if nothing is to change, and does nothing if the cluster has no such VM. From another node than the
// VM's, it changes only the HA resource, and leaves that fenced while the VM is. Calls for one VM must not overlap.
func (c *Conn) Fence(ctx context.Context, id uuid.UUID, on bool) error {
	vmid, conf, otherNode, err := c.locate(id)
	local := otherNode == ""
	if conf == nil || !local && !on && conf.marked() {
		return err
	}
	lock := func() error {
		if options := lockOptions(conf, on); local && options != nil {
			return c.set(ctx, vmid, conf, options...)
		}
		return nil
	}
	if on { // each of the two helps without the other
		err = errors.Join(c.fenceHA(ctx, vmid, on), lock())
	} else if err = lock(); err == nil { // the HA manager would fail to start a locked VM
		err = c.fenceHA(ctx, vmid, on)
	}
	if err != nil && on {
		return &redoubt.Error{Op: "fence VM", Object: vmid, Err: err}
	} else if err != nil {
		return &redoubt.Error{Op: "lift the fence of VM", Object: vmid, Err: err}
	}
	return nil
}

// lockOptions returns the options of qm set that lock or unlock the VM, or nil if nothing is to change.
// The fence replaces the lock of a hibernated VM, because qm start ignores that one.
func lockOptions(conf Config, on bool) (options []string) {
	tags := conf.ownTags()
	if on && !conf.fenced() {
		return []string{"--lock", fenceLock, "--tags", strings.Join(append(tags, fenceMark), ";")}
	}
	if on || !conf.marked() {
		return nil
	}
	var remove []string
	if conf.fenced() && conf["vmstate"] != "" {
		options = []string{"--lock", "suspended"}
	} else if conf.fenced() {
		remove = []string{"lock"}
	}
	if len(tags) > 0 {
		options = append(options, "--tags", strings.Join(tags, ";"))
	} else {
		remove = append(remove, "tags")
	}
	if remove != nil {
		options = append(options, "--delete", strings.Join(remove, ","))
	}
	return options
}

// haResource returns the VM's settings in the HA manager, or nil if it has none.
func (c *Conn) haResource(vmid string) (map[string]string, error) {
	text, _, err := c.read("ha", "resources.cfg")
	return section(text, "vm", vmid), err
}

func (c *Conn) fenceHA(ctx context.Context, vmid string, on bool) error {
	resource, err := c.haResource(vmid)
	if resource == nil {
		return err
	}
	var status struct {
		Services map[string]struct{ State string } `json:"service_status"`
	}
	text, _, _ := c.read("ha", "manager_status")
	_ = json.Unmarshal([]byte(text), &status) // ha-manager refuses if we miss an error state
	if options := haOptions(resource, status.Services["vm:"+vmid].State == "error", on); options != nil {
		_, err = c.Run(ctx, "ha-manager", append([]string{"set", "vm:" + vmid}, options...)...)
	}
	return err
}

// haOptions returns the options of ha-manager set, or nil if nothing is to change.
func haOptions(resource map[string]string, inError, on bool) (options []string) {
	comment, marked := strings.CutPrefix(resource["comment"], fenceMark)
	if comment = strings.TrimSpace(comment); !utf8.ValidString(comment) { // Proxmox writes Latin-1 if it can
		var text []rune
		for _, b := range []byte(comment) {
			text = append(text, rune(b))
		}
		comment = string(text)
	}
	state := resource["state"]
	if on {
		if state != "" && state != "started" && state != "enabled" {
			return nil
		}
		if state = "ignored"; inError { // the only change that Proxmox then accepts
			state = "disabled"
		}
		return []string{"--state", state, "--comment", strings.TrimSpace(fenceMark + " " + comment)}
	}
	if !marked {
		return nil
	}
	if state == "ignored" || state == "disabled" { // any other state is the administrator's
		options = []string{"--state", "started"}
	}
	if comment == "" {
		return append(options, "--delete", "comment")
	}
	return append(options, "--comment", comment)
}
