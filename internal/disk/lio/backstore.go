package lio

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Disk is the block device behind a target. It cannot change while the target exists.
type Disk struct {
	Device string
	Serial string
	Note   string // up to 500 bytes that the kernel keeps for the caller; not empty
}

// backstore has a host bus adapter to itself, as targetcli expects. When targetcli restores a saved
// configuration, it keeps the backstore's name but chooses another adapter.
func (t Target) backstore() string {
	dir := fmt.Sprintf("%s/core/iblock_%d/%s", root, crc32.ChecksumIEEE([]byte(t))>>2|1<<30, t)
	if _, err := os.Stat(dir); err != nil {
		if found, _ := filepath.Glob(root + "/core/iblock_*/" + string(t)); len(found) > 0 {
			return found[0]
		}
	}
	return dir
}

// List returns the targets whose names start with prefix, including incomplete ones.
func List(prefix string) (targets []Target) {
	names := children(root+"/iscsi", fs.ModeDir)
	for _, adapter := range children(root+"/core", fs.ModeDir) {
		names = append(names, children(root+"/core/"+adapter, fs.ModeDir)...)
	}
	for _, name := range names {
		if strings.HasPrefix(name, prefix) && !slices.Contains(targets, Target(name)) {
			targets = append(targets, Target(name))
		}
	}
	return targets
}

// Disk returns what Prepare has recorded, and whether the kernel holds the device open.
func (t Target) Disk() (d Disk, open bool) {
	dir := t.backstore()
	_, serial, _ := strings.Cut(get(dir, "wwn/vpd_unit_serial"), ": ")
	return Disk{Device: get(dir, "udev_path"), Serial: serial, Note: get(dir, "alias")}, get(dir, "enable") == "1"
}

// Check loads the kernel's modules, or returns an error that names the missing one.
func Check() error {
	const adapter = root + "/core/iblock_1073741823" // below those of the targets
	if err := makeAdapter(adapter); err != nil {
		return err
	}
	return remove(adapter)
}

func makeAdapter(dir string) error {
	for _, need := range [][2]string{{"target_core_mod", root}, {"iscsi_target_mod", root + "/iscsi"}, {"target_core_iblock", dir}} {
		if err := mkdirWith(need[0], need[1]); err != nil {
			return err
		}
	}
	return nil
}

// Prepare loads the kernel's modules, records the disk, and restores the reservations that were saved
// for its serial number. The device need not exist yet. A target that has another record is removed first.
func (t Target) Prepare(d Disk) error {
	if now, _ := t.Disk(); now == d {
		return nil
	}
	if err := t.Remove(); err != nil {
		return err
	}
	dir := t.backstore()
	if err := makeAdapter(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	// With force_pr_aptpl, the kernel saves reservations even if the initiator does not ask for that.
	err := set(dir, "control", "udev_path="+d.Device, "udev_path", d.Device, "wwn/vpd_unit_serial", d.Serial, "attrib/force_pr_aptpl", "1")
	if err == nil {
		err = restoreReservations(dir, d.Serial)
	}
	if err == nil {
		err = set(dir, "alias", d.Note)
	}
	if err != nil {
		return errors.Join(err, t.removeBackstore())
	}
	return nil
}

func (t Target) removeBackstore() error {
	dir := t.backstore()
	err := remove(dir)
	_ = remove(filepath.Dir(dir)) // Another target's name may have the same checksum.
	return err
}
