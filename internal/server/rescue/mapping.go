package rescue

import (
	"bytes"
	"cmp"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
)

// content is what a local disk holds.
type content string

const (
	blank      content = "blank" // no partition table or signature: both ends are zeros
	holdsData  content = "holds data"
	bootMedium content = "the rescue image"
	unreadable content = "unreadable"
)

// localDisk is a disk of this computer.
type localDisk struct {
	server.Disk
	content content
}

func inspect(path string, size uint64) content {
	f, err := os.Open(path)
	if err != nil {
		return unreadable
	}
	defer f.Close()
	if isImage(f) {
		return bootMedium
	}
	buf := make([]byte, min(size, 4<<20))
	for _, off := range []int64{0, int64(size) - int64(len(buf))} {
		if _, err := f.ReadAt(buf, off); err != nil {
			return unreadable
		}
		if bytes.Count(buf, []byte{0}) < len(buf) {
			return holdsData
		}
	}
	return blank
}

// isImage reads the primary volume descriptor of ISO 9660.
func isImage(disk io.ReaderAt) bool {
	var d [72]byte
	_, err := disk.ReadAt(d[:], 16*2048)
	return err == nil && string(d[1:6]) == "CD001" && string(bytes.TrimSpace(d[40:])) == VolumeLabel
}

// reason is why a local disk was chosen.
type reason string

const (
	isNamed   reason = "chosen by the operator"
	isOwn     reason = "the server's own disk"
	isBlank   reason = "blank"
	isSimilar reason = "HOLDS DATA, and resembles the server's disk" // as does that of a clone
)

// target is a disk of the group, and the local disk that it is restored to.
type target struct {
	want, disk server.Disk
	why        reason // empty: no disk was found
}

func (t target) fits(d localDisk) bool {
	usable := d.content == blank || d.content == holdsData
	return usable && d.Size >= t.want.Size && d.Sector == t.want.Sector
}

// isSameDisk tells a disk from a copy of it. The content decides only if the drive has no identifier.
func isSameDisk(known, present server.Disk) bool {
	identity := func(d server.Disk) string { return cmp.Or(d.WWID+d.Serial, d.ContentID) }
	return identity(known) != "" && identity(known) == identity(present)
}

// mapDisks chooses a local disk for each wanted one: the one that is named by its serial number, WWID
// or path, or else the server's own, or else a blank one of the same name and size, or
// else the smallest blank one.
func mapDisks(wanted []server.Disk, local []localDisk, named map[string]string, sameComputer bool) ([]target, error) {
	const op = "choose a disk"
	free, targets := slices.Clone(local), make([]target, len(wanted))
	byName := map[string]*target{}
	for i, w := range wanted {
		targets[i].want, byName[w.Name] = w, &targets[i]
	}
	take := func(t *target, i int, why reason) {
		t.disk, t.why = free[i].Disk, why
		free = slices.Delete(free, i, i+1)
	}

	for _, name := range slices.Sorted(maps.Keys(named)) {
		id := named[name]
		hasID := func(d localDisk) bool {
			return id != "" && slices.Contains([]string{d.Serial, d.WWID, "/dev/" + d.Device}, id)
		}
		switch t, i := byName[name], slices.IndexFunc(free, hasID); {
		case t == nil:
			return nil, refuse(op, "", "the group has no disk %q", name)
		case i < 0 || slices.ContainsFunc(free[i+1:], hasID):
			return nil, refuse(op, "", "%q does not name exactly one unused disk of this computer", id)
		case !t.fits(free[i]):
			return nil, refuse(op, "", "%s (%s) cannot take disk %s, which needs %d bytes in sectors of %d", id, free[i].content, name, t.want.Size, t.want.Sector)
		default:
			take(t, i, isNamed)
		}
	}

	var present []server.Disk
	for _, d := range local {
		present = append(present, d.Disk)
	}
	found, _, _ := hardware.Match(wanted, present)
	for _, f := range found {
		t, i := byName[f.Name], slices.IndexFunc(free, func(d localDisk) bool { return d.Device == f.Device })
		switch {
		case t.why != "" || i < 0 || !t.fits(free[i]):
		case free[i].content == blank:
			take(t, i, isBlank)
		case sameComputer && isSameDisk(t.want, f):
			take(t, i, isOwn)
		default:
			take(t, i, isSimilar)
		}
	}

	// A rebuilt machine has each disk in its old place, which matters for the one that it boots from.
	for n := range targets {
		t := &targets[n]
		inPlace := func(d localDisk) bool {
			return d.content == blank && t.fits(d) && d.Device == t.want.Device && d.Size == t.want.Size
		}
		if i := slices.IndexFunc(free, inPlace); i >= 0 && t.why == "" {
			take(t, i, isBlank)
		}
	}

	// Taking the smallest disk that fits never leaves a later one without a disk that it could have had.
	slices.SortStableFunc(free, func(a, b localDisk) int { return cmp.Compare(a.Size, b.Size) })
	for n := range targets {
		t := &targets[n]
		if i := slices.IndexFunc(free, func(d localDisk) bool { return d.content == blank && t.fits(d) }); i >= 0 && t.why == "" {
			take(t, i, isBlank)
		}
	}
	return targets, nil
}
