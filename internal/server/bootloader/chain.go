// Package bootloader finds the UEFI boot loaders on a server's disks, and tells whether Secure Boot
// would let them start. It only reads, and does not trust the disks' content.
//
// Under Secure Boot, the firmware starts a shim, which starts GRUB. Each program lists its components
// with a generation number (SBAT). The firmware variable SbatLevel lists the lowest generations that are
// allowed. Every shim has such a list built in, and stores it in the variable if it is newer, before it
// reads any file. Nothing turns that off, and the variable cannot be lowered under Secure Boot. So a single
// start of a newer shim, such as that of a rescue image, can keep an older GRUB from ever starting again.
//
// Certificates, and the firmware's list of forbidden signatures (dbx), are not checked.
package bootloader

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
)

const fallbackPath = "/EFI/BOOT/BOOTX64.EFI"

// ErrMissing means that the disks have an EFI system partition, but not the loader that the server started from.
var ErrMissing = errors.New("the boot loader is missing")

// A Chain is the program that the firmware starts and, if that is a shim, the one that follows it.
type Chain []Program

// Find returns the loaders that a firmware with this EFI_LOAD_OPTION would start. An error other than
// ErrMissing means that they are unknown.
func Find(disks []*io.SectionReader, entry []byte) (Chain, error) {
	volumes, unreadable := systemPartitions(disks)
	if volumes == nil {
		return nil, cmp.Or(unreadable, errors.New("the protected disks have no EFI system partition"))
	}
	named := entryPath(entry)
	for _, name := range []string{named, fallbackPath} {
		for _, v := range volumes {
			first, err := readProgram(v, name)
			switch {
			case errors.Is(err, fs.ErrNotExist):
			case err != nil:
				return nil, err
			case !first.IsShim():
				return Chain{first}, nil
			default:
				second, err := secondStage(v, name)
				return Chain{first, second}, err
			}
		}
	}
	if unreadable != nil {
		return nil, unreadable
	}
	if named == "" { // The firmware may have another entry that works.
		return nil, errors.New("the server's boot entry names no file, and there is no " + fallbackPath)
	}
	return nil, fmt.Errorf("%w: the disks have neither %s nor %s", ErrMissing, named, fallbackPath)
}

// systemPartitions returns the FAT file systems that have the directory EFI, and the first error among the
// others. It ignores the partitions' types, because a mirrored one may be marked as RAID.
func systemPartitions(disks []*io.SectionReader) (found []*fat, unreadable error) {
	for _, disk := range disks {
		partitions, err := guestfs.Volumes(disk)
		unreadable = cmp.Or(unreadable, err)
		for _, p := range partitions {
			v, err := openFAT(p)
			if err == nil {
				_, _, err = v.lookup("/EFI")
			}
			if err == nil {
				found = append(found, v)
			} else if !errors.Is(err, errNotFAT) && !errors.Is(err, fs.ErrNotExist) {
				unreadable = cmp.Or(unreadable, err)
			}
		}
	}
	return found, unreadable
}

// secondStage returns the GRUB beside a shim. A shim in the fallback directory may have none, and
// then starts that of the distribution's directory.
func secondStage(v *fat, shim string) (Program, error) {
	dirs := []string{path.Dir(shim)}
	if strings.EqualFold(shim, fallbackPath) {
		_, entries, err := v.lookup("/EFI")
		if err != nil {
			return Program{}, err
		}
		for _, e := range entries[:min(len(entries), 16)] {
			dirs = append(dirs, "/EFI/"+e.name)
		}
	}
	for _, dir := range dirs {
		for _, name := range []string{"grubx64.efi", "grub.efi"} {
			if p, err := readProgram(v, path.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
				return p, err
			}
		}
	}
	return Program{}, errors.New("there is no GRUB beside " + shim)
}

func readProgram(v *fat, name string) (Program, error) {
	data, err := v.readFile(name)
	if err != nil {
		return Program{}, err
	}
	return ParseProgram(name, data)
}

// entryPath returns the file that an EFI_LOAD_OPTION names, with slashes, or "".
func entryPath(option []byte) (name string) {
	const media, filePath, endOfPath = 4, 4, 0x7f
	at := 8 // The paths follow the attributes, their length, and a description that ends with a zero.
	for at <= len(option) && le.Uint16(option[at-2:]) != 0 {
		at += 2
	}
	for at+4 <= len(option) && option[at] != endOfPath {
		end := min(len(option), at+max(4, int(le.Uint16(option[at+2:]))))
		if option[at] == media && option[at+1] == filePath {
			name = path.Join("/", name, strings.ReplaceAll(decodeUTF16(option[at+4:end]), `\`, "/"))
		}
		at = end
	}
	return name
}

// Refusal says why Secure Boot would not start the chain in a firmware with these revocations, or returns "".
func (c Chain) Refusal(firmware Revocations) string {
	for _, p := range c {
		if !p.Signed {
			return p.Path + " is not signed"
		}
		if !c[0].IsShim() { // Only a shim enforces the revocations.
			break
		}
		if why := firmware.After(c[0]).refusal(p); why != "" {
			return why
		}
	}
	return ""
}

// String lists the paths.
func (c Chain) String() string {
	var paths []string
	for _, p := range c {
		paths = append(paths, p.Path)
	}
	return strings.Join(paths, " and ")
}
