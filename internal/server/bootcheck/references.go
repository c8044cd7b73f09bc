package bootcheck

import (
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

const (
	fstab       = "/etc/fstab"
	commandLine = "the kernel's command line"
)

// reference is a place in the configuration that names a block device to be used at boot.
type reference struct {
	where, source string
	device        string // the kernel's name; empty if it is not present
	optional      bool   // the boot continues without it
	missing       bool   // it should be there by now
}

// plainDevice matches the sources that are a single device, and need no escaping.
var plainDevice = regexp.MustCompile(`^(/dev/[\w./-]+|(PART)?(UUID|LABEL)="?[\w.-]+"?)$`)

func (s Server) references() (list []reference) {
	add := func(where, source, options string) {
		node := source
		if tag, value, ok := strings.Cut(source, "="); ok {
			node = "/dev/disk/by-" + strings.ToLower(tag) + "/" + strings.Trim(value, `"`)
		}
		if o := strings.Split(options, ","); !slices.Contains(o, "noauto") {
			late := slices.Contains(o, "_netdev") || slices.Contains(o, "x-systemd.automount")
			visible := plainDevice.MatchString(source) && source != "/dev/root" && (node == source || s.System.Has("/dev/disk/by-uuid"))
			list = append(list, reference{where, source, s.System.DeviceAt(node), slices.Contains(o, "nofail"), visible && !late && !s.System.Has(node)})
		}
	}
	for column, file := range []string{fstab, "/etc/crypttab"} {
		for _, line := range s.lines(file) {
			fields := append(strings.Fields(line), "", "", "")
			add(file, fields[column], fields[3])
		}
	}
	for word := range strings.FieldsSeq(s.System.Text("/proc/cmdline")) {
		if key, source, _ := strings.Cut(word, "="); key == "root" || key == "resume" {
			add(commandLine, source, "")
		}
	}
	return list
}

var (
	byHardware = regexp.MustCompile(`^/dev/((sd|hd|vd|xvd)[a-z]+\d*$|(nvme|mmcblk)\d[^/]*$|disk/by-(path|id|diskseq)/)`)
	portableID = regexp.MustCompile(`^/dev/disk/by-id/(dm|md|lvm|virtio)-`)
)

// keepsName reports whether the copy has the device under the same name.
func (s Server) keepsName(r reference, def *vm.Definition) bool {
	if strings.HasPrefix(r.source, "/dev/mapper/") {
		return !strings.Contains(s.System.Block(r.device).Attribute("dm/uuid"), "mpath-")
	}
	sameTarget := slices.ContainsFunc(s.Disks, func(d server.Disk) bool {
		return strings.TrimRight(r.source, "0123456789") == "/dev/"+d.Device && slices.Contains(def.Disks, vm.Disk{Name: d.Name, Target: d.Device})
	})
	return sameTarget || !byHardware.MatchString(r.source) || portableID.MatchString(r.source)
}

// deviceNames finds references to protected disks that depend on the controller, and mounts without a device.
func (s Server) deviceNames(def *vm.Definition) (problems []Problem) {
	for _, r := range s.references() {
		if r.where == fstab && r.missing && !r.optional {
			problems = append(problems, Problem{Kind: DeviceName, Text: fmt.Sprintf("the boot waits for %s, which does not exist", r.source),
				Hint: "correct or remove its line in " + fstab + ", or add the option nofail"})
		}
		if !slices.ContainsFunc(s.System.Beneath(r.device), s.protects) || s.keepsName(r, def) {
			continue
		}
		p := Problem{Kind: DeviceName, Text: fmt.Sprintf("%s refers to %s, which has another name in the copy", r.where, r.source)}
		switch tag := s.tagOf(r.device); {
		case tag == "":
			p.Hint = "refer to the device by UUID= or PARTUUID= instead"
		case r.where == commandLine:
			p.Hint = "use " + tag + " in the boot loader's configuration; this check passes after the next reboot"
		case r.where != fstab:
			p.Hint = "use " + tag + " instead, and rebuild the initramfs"
		default:
			entry := regexp.MustCompile(`(?m)^[ \t]*` + regexp.QuoteMeta(r.source) + `[ \t]`)
			p.Fix = fmt.Sprintf("replace %s with %s in %s", r.source, tag, fstab)
			p.Apply = func(context.Context) error {
				return s.edit(fstab, func(text string) string { return entry.ReplaceAllLiteralString(text, tag+" ") })
			}
		}
		problems = append(problems, p)
	}
	return problems
}

// tagOf returns a name of a device that is stored on its disk, or "".
func (s Server) tagOf(device string) string {
	for _, tag := range []string{"uuid", "partuuid"} {
		for _, link := range s.System.Glob("/dev/disk/by-" + tag + "/*") {
			if s.System.DeviceAt(link) == device {
				return strings.ToUpper(tag) + "=" + path.Base(link)
			}
		}
	}
	return ""
}

var lvmByHardware = regexp.MustCompile(`^IDTYPE=(sys_|wwid_|mpath_|nvme_)`)

// lvmDevices finds the list with which the LVM of RHEL 9 ignores all other disks. Newer versions
// record the computer's UUID in it, and renew the list when that changes.
func (s Server) lvmDevices() []Problem {
	const file = "/etc/lvm/devices/system.devices"
	if !slices.ContainsFunc(s.lines(file), lvmByHardware.MatchString) || strings.Contains(s.System.Text(file), "PRODUCT_UUID=") {
		return nil
	}
	return []Problem{{Kind: DeviceName, Text: file + " limits LVM to disks with this computer's serial numbers",
		Hint: "remove the file, or add each device again with lvmdevices --adddev DEVICE --deviceidtype devname"}}
}
