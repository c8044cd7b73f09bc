package bootcheck

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

var (
	lvmFilter  = regexp.MustCompile(`(?:^|[\s{/])((?:global_)?filter)\s*=\s*(\[(?:[^"\]]|"[^"]*")*\]|"[^"]*")`)
	lvmPattern = regexp.MustCompile(`"([ar]).([^"]*)[^"]"`)
	lvmComment = regexp.MustCompile(`^((?:[^"#]|"[^"]*")*)#.*`)
)

// lvmFilters finds filters that reject a physical volume under the names that it has in the copy.
func (s Server) lvmFilters(def *vm.Definition) (problems []Problem) {
	type filter struct{ file, patterns string }
	filters := map[string]filter{}
	for _, file := range []string{"/etc/lvm/lvm.conf", "/etc/lvm/lvmlocal.conf"} { // The second overrides the first.
		var text string
		for _, line := range s.lines(file) {
			text += lvmComment.ReplaceAllString(line, "$1") + "\n"
		}
		for _, m := range lvmFilter.FindAllStringSubmatch(text, -1) {
			filters[m[1]] = filter{file, m[2]}
		}
	}
	for _, key := range []string{"global_filter", "filter"} {
		f := filters[key]
		for _, link := range s.System.Glob("/sys/block/dm-*/slaves/*") {
			names := s.namesInCopy(path.Base(link), def)
			if strings.HasPrefix(s.System.Text(path.Dir(path.Dir(link))+"/dm/uuid"), "LVM-") && lvmRejects(f.patterns, names) {
				problems = append(problems, Problem{Kind: DeviceName, Text: fmt.Sprintf("%s in %s rejects the LVM volume on %s, which is %s in the copy", key, f.file, path.Base(link), names[0]),
					Hint: `put "a|^/dev/vd|" first in that list, and rebuild the initramfs`})
				break
			}
		}
	}
	return problems
}

// lvmRejects reports whether a filter has a pattern that rejects one of a device's names, and none that
// accepts one. For each name, the first pattern that matches counts.
func lvmRejects(patterns string, names []string) (rejected bool) {
	for _, name := range names {
		for _, m := range lvmPattern.FindAllStringSubmatch(patterns, -1) {
			if matches, _ := regexp.MatchString(strings.ReplaceAll(m[2], `\\`, `\`), name); !matches { // LVM reports a bad pattern.
				continue
			}
			if m[1] == "a" {
				return false
			}
			rejected = true
			break
		}
	}
	return rejected
}

// namesInCopy returns the paths of a protected disk or partition in the copy, or nil for any other device.
func (s Server) namesInCopy(device string, def *vm.Definition) []string {
	beneath, number := s.System.Beneath(device), s.System.Block(device).Attribute("partition")
	i := slices.IndexFunc(s.Disks, func(d server.Disk) bool { return slices.Equal(beneath, []string{d.Device}) })
	if i < 0 || device != beneath[0] && (number == "" || !strings.HasPrefix(device, beneath[0])) {
		return nil
	}
	target := def.Disks[slices.IndexFunc(def.Disks, func(d vm.Disk) bool { return d.Name == s.Disks[i].Name })].Target
	names := []string{"/dev/" + target + number}
	for _, link := range s.System.Glob("/dev/disk/by-id/lvm-pv-uuid-*", "/dev/disk/by-partuuid/*", "/dev/disk/by-partlabel/*") {
		if s.System.DeviceAt(link) == device {
			names = append(names, link)
		}
	}
	return names
}

// firmwareArrays finds arrays of Intel's firmware RAID, which mdadm assembles only on Intel's controllers.
func (s Server) firmwareArrays() (problems []Problem) {
	for _, file := range s.System.Glob("/sys/block/md*/md/metadata_version") {
		array := path.Base(path.Dir(path.Dir(file)))
		if s.System.Text(file) == "external:imsm" && slices.ContainsFunc(s.System.Beneath(array), s.protects) {
			problems = append(problems, Problem{Kind: FirmwareRAID, Text: array + " is an Intel VROC or RST array, which mdadm does not assemble in the copy",
				Hint: "set IMSM_NO_PLATFORM=1 for mdadm in the initramfs, and confirm the result with a test failover"})
		}
	}
	return problems
}
