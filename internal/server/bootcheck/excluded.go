package bootcheck

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/server"
)

func (s Server) protects(device string) bool {
	return slices.ContainsFunc(s.Disks, func(d server.Disk) bool { return d.Device == device })
}

// excludedDisks reports each unprotected disk that the copy needs, with the most important reason.
func (s Server) excludedDisks() (problems []Problem) {
	reported := map[string]bool{}
	need := func(disks []string, why, otherwise string) {
		for _, disk := range disks {
			if !s.protects(disk) && !reported[disk] {
				reported[disk] = true
				problems = append(problems, Problem{Kind: ExcludedDisk, Text: fmt.Sprintf("disk %s is not protected, but %s", disk, why), Hint: "protect the disk too" + otherwise})
			}
		}
	}
	need(s.System.Beneath(s.Hardware.BootDevice), "the server boots from it", "")
	sets := s.diskSets()
	for _, dir := range []string{"/", "/boot", "/usr"} {
		need(slices.Concat(s.System.Beneath(s.System.MountedAt(dir)), sets["zfs:"+s.poolAt(dir)]), "it holds the file system "+dir, "")
	}
	for _, key := range slices.Sorted(maps.Keys(sets)) {
		if i := slices.IndexFunc(sets[key], s.protects); i >= 0 {
			need(sets[key], "it shares a volume group, array or file system with "+sets[key][i], "")
		}
	}
	for _, r := range s.references() {
		if r.where == commandLine {
			need(s.System.Beneath(r.device), commandLine+" refers to it", "")
		} else if !r.optional {
			need(s.System.Beneath(r.device), fmt.Sprintf("the boot waits for %s in %s", r.source, r.where), ", or add the option nofail to that line")
		}
	}
	return problems
}

// diskSets returns the disks of each volume group, stacked device, Btrfs file system and ZFS pool.
func (s Server) diskSets() map[string][]string {
	const groupID = len("LVM-") + 32
	sets := map[string][]string{}
	for _, dir := range s.System.Glob("/sys/block/*", "/sys/fs/btrfs/*/devices/*") {
		key := dir
		if strings.HasPrefix(dir, "/sys/fs/") {
			key = path.Dir(dir)
		} else if id := s.System.Text(dir + "/dm/uuid"); strings.HasPrefix(id, "LVM-") && len(id) > groupID {
			key = id[:groupID]
		}
		sets[key] = append(sets[key], s.System.Beneath(path.Base(dir))...)
	}
	// ZFS has no entries in sysfs. The database of udev names each member's pool, without reading a disk.
	for _, dir := range s.System.Glob("/sys/class/block/*") {
		properties := s.unitKeys("/run/udev/data/b" + s.System.Text(dir+"/dev"))
		if pool := properties["E:ID_FS_LABEL"]; properties["E:ID_FS_TYPE"] == "zfs_member" && pool != "" {
			sets["zfs:"+pool] = append(sets["zfs:"+pool], s.System.Beneath(path.Base(dir))...)
		}
	}
	return sets
}

// poolAt returns the ZFS pool of the dataset that is mounted at dir, or "".
func (s Server) poolAt(dir string) (pool string) {
	for _, m := range s.System.Mounts() {
		if m.Type == "zfs" && m.Point == dir {
			pool, _, _ = strings.Cut(m.Source, "/")
		}
	}
	return pool
}
