package bootcheck

import (
	"context"
	"fmt"
	"maps"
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
	lvmToken   = regexp.MustCompile(`"[^"\n]*"|#.*`) // a string or a comment
	// kpartx names the partitions of a multipath device like this.
	mappedPartition = regexp.MustCompile(`^part(\d+)-mpath-`)
)

// lvmFiles configure LVM. The second overrides the first.
var lvmFiles = []string{"/etc/lvm/lvm.conf", "/etc/lvm/lvmlocal.conf"}

// filter is the setting filter or global_filter of LVM.
type filter struct {
	key, file, patterns string
	at                  int    // where the patterns are in the file
	device, inCopy      string // a physical volume that it rejects in the copy
}

// filtersIn returns the filters in the text of a file, by their keys.
func filtersIn(file, text string) map[string]filter {
	text = lvmToken.ReplaceAllStringFunc(text, func(token string) string {
		if token[0] == '#' {
			return strings.Repeat(" ", len(token))
		}
		return token
	})
	filters := map[string]filter{}
	for _, m := range lvmFilter.FindAllStringSubmatchIndex(text, -1) {
		key := text[m[2]:m[3]]
		filters[key] = filter{key: key, file: file, patterns: text[m[4]:m[5]], at: m[4]}
	}
	return filters
}

// rejectingFilters returns the filters that reject a physical volume under the names that it has in the copy.
func (s Server) rejectingFilters(def *vm.Definition, text func(file string) string) (rejecting []filter) {
	filters := map[string]filter{}
	for _, file := range lvmFiles {
		maps.Copy(filters, filtersIn(file, text(file)))
	}
	for _, key := range slices.Sorted(maps.Keys(filters)) {
		f := filters[key]
		for _, link := range s.System.Glob("/sys/block/dm-*/slaves/*") {
			if !strings.HasPrefix(s.System.Text(path.Dir(path.Dir(link))+"/dm/uuid"), "LVM-") {
				continue
			}
			if names := s.namesInCopy(path.Base(link), def); lvmRejects(f.patterns, names) {
				f.device, f.inCopy = path.Base(link), names[0]
				rejecting = append(rejecting, f)
				break
			}
		}
	}
	return rejecting
}

func (s Server) lvmFilters(def *vm.Definition) (problems []Problem) {
	const accept = `"a|^/dev/vd|"`
	for _, f := range s.rejectingFilters(def, s.System.Text) {
		p := Problem{Kind: DeviceName, Text: fmt.Sprintf("%s in %s rejects the LVM volume on %s, which is %s in the copy", f.key, f.file, f.device, f.inCopy)}
		if s.System.Glob("/sys/block/vd*") != nil { // The fix would also change what LVM uses on the server itself.
			p.Hint = "make that list accept " + f.inCopy + ", and rebuild the initramfs"
		} else {
			p.Fix = "put " + accept + " first in that list"
			p.Apply = func(context.Context) error {
				return s.edit(f.file, func(text string) string {
					now, ok := filtersIn(f.file, text)[f.key]
					if !ok {
						return text
					} else if now.patterns[0] == '[' {
						return text[:now.at+1] + " " + accept + "," + text[now.at+1:]
					}
					return text[:now.at] + "[ " + accept + ", " + now.patterns + " ]" + text[now.at+len(now.patterns):]
				})
			}
		}
		problems = append(problems, p)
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
	if m := mappedPartition.FindStringSubmatch(s.System.Block(device).Attribute("dm/uuid")); m != nil {
		number = m[1]
	}
	i := slices.IndexFunc(s.Disks, func(d server.Disk) bool { return slices.Equal(beneath, []string{d.Device}) })
	if i < 0 || device != beneath[0] && (number == "" || strings.HasPrefix(device, "md")) {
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
	const anyController = "mdadm.imsm.test=1"
	if slices.Contains(strings.Fields(s.System.Text("/proc/cmdline")), anyController) {
		return nil
	}
	for _, file := range s.System.Glob("/sys/block/md*/md/metadata_version") {
		array := path.Base(path.Dir(path.Dir(file)))
		if s.System.Text(file) == "external:imsm" && slices.ContainsFunc(s.System.Beneath(array), s.protects) {
			problems = append(problems, Problem{Kind: FirmwareRAID, Text: array + " is an Intel VROC or RST array, which mdadm does not assemble in the copy",
				Hint: "with mdadm 4.3 or later, add " + anyController + " to " + commandLine + ", reboot, and confirm the result with a test failover"})
		}
	}
	return problems
}
