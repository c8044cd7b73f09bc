package imagefile

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// WriteChanges applies one disk's writes, which read passes on in order, to a new sparse file that ends
// with the last changed byte. It returns the changed ranges, sorted and merged, because the file
// cannot tell a zeroed range from an unchanged one. If it fails, no file is left.
func WriteChanges(path string, replace bool, disk redoubt.DiskID, read func(apply func([]redoubt.Write) error) error) ([]redoubt.Extent, error) {
	out, err := createOutput(path, Options{Replace: replace})
	if err != nil {
		return nil, err
	}
	defer out.Close()
	f, err := vfs.FromOS(out.File)
	if err != nil {
		return nil, err
	}
	var changed []redoubt.Extent
	var size uint64
	err = read(func(ws []redoubt.Write) (err error) {
		for _, w := range ws {
			switch {
			case w.Disk == disk && w.Kind.Zeroes():
				err = f.PunchHole(int64(w.Extent.Off), int64(w.Extent.Len))
			case w.Disk == disk && len(w.Data) > 0:
				_, err = out.WriteAt(w.Data, int64(w.Extent.Off))
			default:
				continue
			}
			if err != nil {
				return writeError(path, err, "the file system needs free space and support for sparse files")
			}
			changed, size = append(changed, w.Extent), max(size, w.Extent.End())
		}
		return nil
	})
	if err == nil {
		err = out.Truncate(int64(size))
	}
	if err != nil {
		return nil, err
	}
	return extents.Union(changed), out.Commit()
}
