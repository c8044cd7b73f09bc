package hardware

import (
	"slices"

	"github.com/redoubt-dr/redoubt/internal/server"
)

// evidence reports whether something suggests that the present disk p is the known disk k.
type evidence func(k, p server.Disk) bool

func sameDrive(k, p server.Disk) bool {
	if k.WWID != "" && p.WWID != "" {
		return k.WWID == p.WWID // the namespaces of an NVMe drive share its serial number
	}
	return k.Serial != "" && k.Serial == p.Serial
}

func sameContent(k, p server.Disk) bool { return k.ContentID != "" && k.ContentID == p.ContentID }
func sameSize(k, p server.Disk) bool    { return k.Size == p.Size }
func sameDevice(k, p server.Disk) bool  { return k.Device == p.Device }

// anonymous reports whether k had no identifier at all, and p could be the same disk.
func anonymous(k, p server.Disk) bool {
	return k.Serial+k.WWID+k.ContentID == "" && p.Serial+p.WWID == "" && p.Size >= k.Size
}

func all(list ...evidence) evidence {
	return func(k, p server.Disk) bool {
		return !slices.ContainsFunc(list, func(e evidence) bool { return !e(k, p) })
	}
}

// Match finds the known disks among the present ones. found has the present disks under their known
// names, in the order of known. Pass the excluded disks as known too, so that none of them is taken
// for a protected disk that is missing.
//
// The strongest evidence is used first, and only where it leaves no choice. Size and kernel name decide
// only between disks with the same identifiers, or without any.
func Match(known, present []server.Disk) (found, missing, unknown []server.Disk) {
	missing, unknown = slices.Clone(known), slices.Clone(present)
	pair := func(same evidence) {
		for i := len(missing) - 1; i >= 0; i-- {
			j := only(unknown, func(p server.Disk) bool { return same(missing[i], p) })
			if j >= 0 && only(missing, func(k server.Disk) bool { return same(k, unknown[j]) }) == i {
				unknown[j].Name = missing[i].Name
				found = append(found, unknown[j])
				missing, unknown = slices.Delete(missing, i, i+1), slices.Delete(unknown, j, j+1)
			}
		}
	}
	for _, same := range []evidence{all(sameDrive, sameContent), sameDrive, sameContent, all(anonymous, sameSize), all(anonymous, sameDevice)} {
		pair(all(same, sameSize))
		pair(all(same, sameDevice))
		pair(same)
	}
	index := func(d server.Disk) int {
		return slices.IndexFunc(known, func(k server.Disk) bool { return k.Name == d.Name })
	}
	slices.SortFunc(found, func(a, b server.Disk) int { return index(a) - index(b) })
	return found, append([]server.Disk(nil), missing...), append([]server.Disk(nil), unknown...)
}

// only returns the index of the one disk that fits, or -1 if none or several do.
func only(disks []server.Disk, fits func(server.Disk) bool) int {
	i := slices.IndexFunc(disks, fits)
	if slices.ContainsFunc(disks[i+1:], fits) {
		return -1
	}
	return i
}
