package source

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// deviceNames returns what tells a block device from another one, whatever /dev
// calls it after the next start of the host, as sysfs knows it, the best first: the
// UUID of a device-mapper or md device, the backing file of a loop device, WWN,
// serial, or the address on the bus; a partition is a place on its disk. Empty:
// nothing does, or path leads to no device.
func deviceNames(path string) []string {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return nil
	}
	return namesIn(string(sysfs.Find(st.Rdev)))
}

func namesIn(dir string) (names []string) {
	attr := func(name string) string {
		return strings.Join(strings.Fields(strings.ToValidUTF8(sysfs.Device(dir).Attribute(name), "?")), " ")
	}
	if n := attr("partition"); n != "" {
		for _, disk := range namesIn(filepath.Dir(dir)) {
			names = append(names, disk+" partition "+n+" at "+attr("start"))
		}
		return names
	}
	for _, a := range []struct{ kind, file string }{
		{"dm", "dm/uuid"}, {"md", "md/uuid"}, {"loop", "loop/backing_file"},
		{"wwid", "wwid"}, {"wwid", "device/wwid"}, {"serial", "serial"}, {"serial", "device/serial"}, {"cid", "device/cid"},
	} {
		if v := attr(a.file); v != "" {
			names = append(names, a.kind+":"+v)
		}
	}
	if at := addressIn(dir); at != "" {
		names = append(names, "bus:"+at)
	}
	return names
}

var (
	// counted are parts of a device's place in sysfs that the kernel numbers as it
	// finds things. Below a PCI function or a platform device they tell no two disks apart.
	counted = regexp.MustCompile(`^(virtio[0-9]+|host[0-9]+|target[0-9:]+)$`)
	// wandering are buses on which the next start may number everything differently.
	wandering = regexp.MustCompile(`^(virtual|usb[0-9]+|ata[0-9]+|session[0-9]+|rport-.*)$`)
	// scsiAddress is HOST:CHANNEL:TARGET:LUN.
	scsiAddress = regexp.MustCompile(`^[0-9]+:([0-9]+:[0-9]+:[0-9]+)$`)
)

// addressIn returns where on its bus the device is, as udev's by-path does; empty if
// that is no firm place.
func addressIn(dir string) string {
	_, at, _ := strings.Cut(dir, "/devices/")
	at, _, ok := strings.Cut(at, "/block/")
	parts := strings.Split(at, "/")
	if !ok || slices.ContainsFunc(parts, wandering.MatchString) {
		return ""
	}
	parts = slices.DeleteFunc(parts, counted.MatchString)
	for i, p := range parts {
		parts[i] = scsiAddress.ReplaceAllString(p, "$1")
	}
	return strings.Join(parts, "/")
}
