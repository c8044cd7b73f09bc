package bootloader

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"unicode/utf16"
)

// These limits, in bytes, also end a loop of clusters.
const (
	maxFile      = 32 << 20
	maxDirectory = 256 << 10
)

var (
	errNotFAT  = errors.New("not a FAT file system")
	errDamaged = errors.New("the EFI system partition is damaged, or has a boot loader of more than 32 MiB")
)

// fat reads a FAT12, FAT16 or FAT32 file system. Offsets and sizes are in bytes.
type fat struct {
	r                  io.ReaderAt
	bits               int64 // of an entry in the table
	table, root, data  int64 // FAT32 has no fixed root directory, so root equals data
	clusterSize, count int64
	rootCluster        int64

	page   []byte // the part of the table that was read last
	pageAt int64
}

type dirEntry struct {
	name          string
	isDir         bool
	cluster, size int64
}

func openFAT(r io.ReaderAt) (*fat, error) {
	b, err := read(r, 0, 512)
	if err != nil {
		return nil, err
	}
	either := func(short, long int) int64 {
		if n := le.Uint16(b[short:]); n != 0 {
			return int64(n)
		}
		return int64(le.Uint32(b[long:]))
	}
	sector := int64(le.Uint16(b[11:]))
	if le.Uint16(b[510:]) != 0xaa55 || !slices.Contains([]int64{512, 1024, 2048, 4096}, sector) || b[13] == 0 || b[16] == 0 {
		return nil, errNotFAT
	}
	v := &fat{r: r, bits: 16, clusterSize: sector * int64(b[13]), table: sector * int64(le.Uint16(b[14:]))}
	v.root = v.table + sector*int64(b[16])*either(22, 36)
	v.data = v.root + (32*int64(le.Uint16(b[17:]))+sector-1)/sector*sector
	v.count = (sector*either(19, 32) - v.data) / v.clusterSize
	if v.root == v.data {
		v.bits, v.rootCluster = 32, int64(le.Uint32(b[44:]))
	} else if v.count < 4085 {
		v.bits = 12
	}
	return v, nil
}

// next returns the table's entry for a cluster.
func (v *fat) next(cluster int64) (_ int64, err error) {
	const pageSize = 4096
	at := cluster * v.bits / 8
	if start := at / pageSize * pageSize; v.page == nil || start != v.pageAt {
		v.pageAt = start
		if v.page, err = read(v.r, v.table+start, pageSize+4); err != nil {
			return 0, err
		}
	}
	return int64(le.Uint32(v.page[at-v.pageAt:])) >> (cluster * v.bits % 8) & (1<<min(v.bits, 28) - 1), nil
}

// readChain returns the content of a chain of clusters. It reads adjacent ones together.
func (v *fat) readChain(cluster, limit int64) (content []byte, err error) {
	for cluster >= 2 && cluster < v.count+2 {
		first, n := cluster, int64(0)
		for ; cluster == first+n; n++ {
			if int64(len(content))+n*v.clusterSize >= limit {
				return nil, errDamaged
			}
			if cluster, err = v.next(cluster); err != nil {
				return nil, err
			}
		}
		run, err := read(v.r, v.data+(first-2)*v.clusterSize, n*v.clusterSize)
		if err != nil {
			return nil, err
		}
		content = append(content, run...)
	}
	return content, nil
}

// readDir lists the directory that starts at a cluster. Zero stands for the root.
func (v *fat) readDir(cluster int64) (entries []dirEntry, err error) {
	const deleted, longName, label, directory = 0xe5, 0x0f, 0x08, 0x10
	var b, long []byte
	switch {
	case cluster != 0:
		b, err = v.readChain(cluster, maxDirectory)
	case v.bits == 32:
		b, err = v.readChain(v.rootCluster, maxDirectory)
	default:
		b, err = read(v.r, v.root, v.data-v.root)
	}
	for ; len(b) >= 32 && b[0] != 0; b = b[32:] {
		if b[0] != deleted && b[11] == longName { // The parts precede their entry, last part first.
			long = slices.Concat(b[1:11], b[14:26], b[28:32], long[:min(len(long), 512)])
			continue
		}
		e := dirEntry{decodeUTF16(long), b[11]&directory != 0, int64(le.Uint16(b[26:])), int64(le.Uint32(b[28:]))}
		if long = nil; e.name == "" {
			e.name = strings.TrimSuffix(strings.TrimRight(string(b[:8]), " ")+"."+strings.TrimRight(string(b[8:11]), " "), ".")
		}
		if v.bits == 32 {
			e.cluster |= int64(le.Uint16(b[20:])) << 16
		}
		if b[0] != deleted && b[0] != '.' && b[11]&label == 0 {
			entries = append(entries, e)
		}
	}
	return entries, err
}

// lookup finds a path, ignoring case. For a directory, it also returns the entries.
func (v *fat) lookup(path string) (e dirEntry, entries []dirEntry, err error) {
	entries, err = v.readDir(0)
	for name := range strings.SplitSeq(strings.TrimPrefix(path, "/"), "/") {
		if err != nil {
			break
		}
		i := slices.IndexFunc(entries, func(e dirEntry) bool { return strings.EqualFold(e.name, name) })
		if i < 0 {
			return e, nil, fs.ErrNotExist
		}
		if e, entries = entries[i], nil; e.isDir {
			entries, err = v.readDir(e.cluster)
		}
	}
	return e, entries, err
}

func (v *fat) readFile(path string) ([]byte, error) {
	e, _, err := v.lookup(path)
	if err != nil {
		return nil, err
	}
	content, err := v.readChain(e.cluster, maxFile)
	if err != nil {
		return nil, err
	} else if int64(len(content)) < e.size {
		return nil, errDamaged
	}
	return content[:e.size], nil
}

func read(r io.ReaderAt, off, size int64) ([]byte, error) {
	b := make([]byte, size)
	if _, err := r.ReadAt(b, off); err != nil {
		return nil, err
	}
	return b, nil
}

// decodeUTF16 stops at a zero.
func decodeUTF16(b []byte) string {
	var units []uint16
	for ; len(b) >= 2 && le.Uint16(b) != 0; b = b[2:] {
		units = append(units, le.Uint16(b))
	}
	return string(utf16.Decode(units))
}
