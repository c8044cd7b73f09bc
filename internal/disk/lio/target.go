package lio

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

const lun = "lun_1"

// Target is the name of an iSCSI target. The caller checks it, and the names of initiators: they become file names.
type Target string

// Access says who may log in to a target, and where.
type Access struct {
	Portal  netip.AddrPort
	Secrets map[string]string // has a key for each initiator, which is also its CHAP user name
	NoCHAP  bool
}

// Session is an initiator that is logged in.
type Session struct{ Initiator, Address string }

func (t Target) group(path ...string) string {
	return filepath.Join(root, "iscsi", string(t), "tpgt_1", filepath.Join(path...))
}

// Serve creates the target, or changes it to match, and enables logins. Initiators that are no longer
// named are logged out, and the others keep their sessions and reservations. The kernel holds the device
// exclusively, so this host cannot mount it or its partitions.
func (t Target) Serve(d Disk, a Access) error {
	if err := t.Prepare(d); err != nil {
		return err
	}
	// By default, an UNMAP may be as large as the device's driver allows, which differs between kernels.
	if err := set(t.backstore(), "enable", "1", "attrib/emulate_tpu", "1", "attrib/max_unmap_lba_count", "1048576"); err != nil {
		return err
	}
	if err := link(t.group("lun", lun), t.backstore()); err != nil {
		return err
	}
	if err := t.admit(a); err != nil {
		return err
	}
	// The old portal goes first, because it may occupy the new one's port.
	if err := t.removePortals(a.Portal.String()); err != nil {
		return err
	}
	if err := os.MkdirAll(t.group("np", a.Portal.String()), 0o755); err != nil {
		return &redoubt.Error{Op: "listen on", Object: a.Portal.String(), Err: fmt.Errorf("the port may be in use, or the address may not exist here (%w)", errors.Unwrap(err)),
			Hint: "choose an address of this computer and a free port with --portal; iSCSI targets can share a port only if they have the same address"}
	}
	return set(t.group(), "enable", "1")
}

func (t Target) admit(a Access) error {
	if err := t.removeInitiators(a.Secrets); err != nil {
		return err
	}
	authentication := "1"
	if a.NoCHAP {
		authentication = "0"
	}
	// Other initiators can neither log in nor discover the target.
	if err := set(t.group("attrib"), "generate_node_acls", "0", "demo_mode_discovery", "0", "authentication", authentication); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(a.Secrets)) {
		user, secret := name, a.Secrets[name]
		if a.NoCHAP {
			user, secret = "NULL", "NULL" // the kernel's word for none
		}
		if err := link(t.group("acls", name, lun), t.group("lun", lun)); err != nil {
			return err
		}
		if err := set(t.group("acls", name, "auth"), "userid", user, "password", secret); err != nil {
			return err
		}
	}
	return nil
}

func (t Target) removeInitiators(except map[string]string) error {
	for _, name := range children(t.group("acls"), fs.ModeDir) {
		if _, ok := except[name]; ok {
			continue
		}
		if err := remove(t.group("acls", name, lun), t.group("acls", name)); err != nil {
			return err
		}
	}
	return nil
}

func (t Target) removePortals(except string) error {
	for _, portal := range children(t.group("np"), fs.ModeDir) {
		if portal == except {
			continue
		}
		if err := remove(t.group("np", portal)); err != nil {
			return err
		}
	}
	return nil
}

// LogOut refuses logins until the next Serve, and then ends all sessions. Reservations stay.
func (t Target) LogOut() error {
	if get(t.group(), "enable") != "1" {
		return nil
	}
	return set(t.group(), "enable", "0")
}

// Remove logs the initiators out and deletes whatever exists of the target. Saved reservations stay,
// for a later target with the same serial number.
func (t Target) Remove() error {
	if err := t.LogOut(); err != nil {
		return err
	}
	if err := t.removeInitiators(nil); err != nil {
		return err
	}
	if err := t.removePortals(""); err != nil {
		return err
	}
	if err := remove(t.group("lun", lun), t.group(), filepath.Dir(t.group())); err != nil {
		return err
	}
	return t.removeBackstore()
}

var (
	sessionState = regexp.MustCompile(`(?m)^Session State: `)
	// The initiator chooses its alias, which comes earlier in the text.
	lastAddress = regexp.MustCompile(`(?s)^.*\n +Address \[?([0-9a-f.:]+)\]? `)
)

// Sessions returns the initiators that are logged in. The kernel shows only the latest session of each.
func (t Target) Sessions() (sessions []Session) {
	for _, name := range children(t.group("acls"), fs.ModeDir) {
		info := get(t.group("acls", name), "info")
		if !sessionState.MatchString(info) {
			continue
		}
		s := Session{Initiator: name}
		if m := lastAddress.FindStringSubmatch(info); m != nil {
			s.Address = m[1]
		}
		sessions = append(sessions, s)
	}
	return sessions
}
