package move

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	"golang.org/x/text/unicode/norm"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const (
	defaultPool = "/var/lib/libvirt/images"
	// protectedFolder keeps protected images out of a pool's list of volumes. No domain names
	// them, so there they would look like leftovers.
	protectedFolder = "redoubt-protected"
)

var (
	notInNames = regexp.MustCompile(`[^A-Za-z0-9._-]+`)
	// noFolder matches devices, and what the daemon's unit has read-only.
	noFolder = regexp.MustCompile(`^(/(dev|home|root)/|$)`)
	accents  = regexp.MustCompile(`\p{Mn}`)
	// plainLetters replaces the Latin letters that are not a plain letter with an accent.
	plainLetters = strings.NewReplacer("ß", "ss", "æ", "ae", "Æ", "Ae", "œ", "oe", "Œ", "Oe", "ø", "o", "Ø", "O", "ł", "l", "Ł", "L", "đ", "d", "Đ", "D", "ı", "i")
)

// placer chooses the paths of a plan's new images.
type placer struct {
	*Host
	domain           *libvirt.Domain
	plan             *plan
	dir, volumeGroup string // as in Options
	taken            room
}

// place says where the plan's new images lie, and tells the operator.
func (pc *placer) place(ctx context.Context) (err error) {
	if pc.volumeGroup != "" {
		err = pc.placeInVolumeGroup(ctx)
	} else {
		err = pc.placeInFolders(ctx)
	}
	if err != nil || pc.plan.Direction != protect || pc.plan.Definition == nil {
		return err
	}
	beside := ""
	if len(pc.plan.Disks) > 0 {
		beside = pc.plan.Disks[0].Image.Path
	}
	dir, _, err := pc.taken.find(pc.folders(beside), "the VM's definition", 0)
	if err == nil {
		pc.plan.Definition.Path, err = pc.newFile(ctx, dir, "definition", "")
	}
	return err
}

// newFile returns an unused path for an image in dir. A protected image goes into a subfolder,
// unless the operator has chosen dir and it is not a pool.
func (pc *placer) newFile(ctx context.Context, dir, target, format string) (string, error) {
	hide := pc.plan.Direction == protect && filepath.Base(dir) != protectedFolder
	if hide && pc.dir != "" {
		pools, err := pc.virt.PoolPaths(ctx)
		if err != nil {
			return "", err
		}
		hide = slices.ContainsFunc(append(pools, defaultPool), func(pool string) bool { return sameFile(pool, dir) })
	}
	if hide {
		dir = filepath.Join(dir, protectedFolder)
	}
	return unusedFile(dir, pc.stem(target), "."+cmp.Or(format, "img")), nil
}

func (pc *placer) placeInFolders(ctx context.Context) error {
	v, err := pc.virt.Versions(ctx)
	if err != nil {
		return err
	}
	for i := range pc.plan.Disks {
		k := &pc.plan.Disks[i]
		need := k.Image.Size
		if old := libvirt.DiskAt(pc.domain.Live, k.Target); pc.domain.State == libvirt.Off || sparseMirror(v, old.Driver, k.Image.format()) {
			need = allocated(ctx, k.Original, libvirt.Format(old), need)
		}
		dir, free, err := pc.taken.find(pc.folders(k.Original), k.Target, need)
		if err != nil {
			return err
		}
		if k.Image.Path, err = pc.newFile(ctx, dir, k.Target, k.Image.Format); err != nil {
			return err
		}
		pc.announce(k, need, free)
	}
	return nil
}

// sparseMirror reports whether the live copy of a disk into an image of that format keeps its holes.
func sparseMirror(v libvirt.Versions, driver *libvirtxml.DomainDiskDriver, format string) bool {
	if format == "raw" {
		return v.HasRawNodes() || driver.Discard == "unmap"
	}
	return format == "qcow2"
}

func (pc *placer) announce(k *disk, need, free uint64) {
	pc.report.Say("%s: %s -> %s (%s; needs %s, %s free)", k.Target, cmp.Or(k.Original, k.From), k.Image.Path,
		admin.FormatSize(k.Image.Size), admin.FormatSize(need), admin.FormatSize(free))
}

// folders returns where an image may lie, the best place first.
func (pc *placer) folders(beside string) []string {
	dir := filepath.Dir(beside)
	if filepath.Base(dir) == protectedFolder {
		dir = filepath.Dir(dir)
	}
	switch {
	case pc.dir != "":
		return []string{pc.dir}
	case noFolder.MatchString(beside), dir == defaultPool:
		return []string{defaultPool}
	default:
		return []string{dir, defaultPool}
	}
}

// allocated returns the bytes that a sparse copy of an image takes; its size if that is not known.
func allocated(ctx context.Context, path, format string, size uint64) uint64 {
	var st unix.Stat_t
	if format == "raw" && unix.Stat(path, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFREG { // the daemon's lock keeps qemu-img out
		return min(uint64(st.Blocks)*512, size)
	}
	var m struct{ Required uint64 } // asked of qcow2: for raw the answer is always the size
	if askTool(ctx, &m, "qemu-img", "measure", "--force-share", "--output=json", "-O", "qcow2", "-f", format, path) != nil {
		return size
	}
	return min(m.Required, size)
}

// room counts the bytes that a plan takes of each file system.
type room map[uint64]uint64

// find returns the first folder that has so many bytes, and how many it had.
func (r room) find(dirs []string, what string, need uint64) (string, uint64, error) {
	var lacks []string
	for _, dir := range dirs {
		var st unix.Stat_t
		free, _, err := vfs.Space(dir)
		if err = cmp.Or(unix.Stat(dir+"/", &st), err); err != nil {
			lacks = append(lacks, fmt.Sprintf("%s: %v", dir, err))
			continue
		}
		device := uint64(st.Dev)
		if free -= min(free, r[device]); need <= free {
			r[device] += need
			return dir, free, nil
		}
		lacks = append(lacks, fmt.Sprintf("%s has only %s free", dir, admin.FormatSize(free)))
	}
	return "", 0, refusal("choose a location with enough free space, with --to DIR or --volume-group NAME", "%s needs %s; %s", what, admin.FormatSize(need), strings.Join(lacks, "; "))
}

// plainName makes a group's name of a machine's.
func plainName(machine string) string {
	machine = plainLetters.Replace(accents.ReplaceAllString(norm.NFD.String(machine), ""))
	return cmp.Or(redoubt.Clip(strings.Trim(notInNames.ReplaceAllString(machine, "-"), ".-"), 58), "machine")
}

func (pc *placer) stem(target string) string {
	stem := plainName(pc.domain.Name)
	if stem != pc.domain.Name { // another machine's may be the same
		stem += "-" + redoubt.Clip(pc.domain.Config.UUID, 8)
	}
	if pc.plan.Direction == protect {
		target += "-protected"
	}
	return stem + "-" + target
}

// unused returns name, or name-2 if that is taken, and so on.
func unused(name string, taken func(string) bool) string {
	next := name
	for n := 2; taken(next); n++ {
		next = fmt.Sprintf("%s-%d", name, n)
	}
	return next
}

func unusedFile(dir, stem, extension string) string {
	return unused(filepath.Join(dir, stem), func(path string) bool {
		_, err := os.Lstat(path + extension)
		return err == nil
	}) + extension
}
