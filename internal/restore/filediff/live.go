package filediff

import (
	"context"
	"errors"
	"io"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

// Live is a tree in a mounted file system: the relative path Name in the open directory Dir.
type Live struct {
	Dir  *os.File
	Name string
}

// List implements Tree.
func (l Live) List(context.Context) filetree.Listing { return filetree.Live(l.Dir, l.Name) }

func (l Live) read(ctx context.Context, files map[string]*reader) error {
	buffer := make([]byte, 256<<10)
	for name, r := range files {
		r.live, r.err = true, filetree.WithoutPath(l.readFile(ctx, name, r, buffer))
	}
	return ctx.Err()
}

func (l Live) readFile(ctx context.Context, name string, r *reader, buffer []byte) error {
	f, err := filetree.OpenLive(l.Dir, path.Join(l.Name, name))
	if err != nil {
		return err
	}
	defer f.Close()
	for off := int64(0); ctx.Err() == nil; {
		if off, err = f.Seek(off, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) { // the rest is a hole
			break
		} else if err != nil {
			return err
		}
		n, err := f.Read(buffer)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if n == 0 || !r.write(uint64(off), buffer[:n]) {
			break
		}
		off += int64(n)
	}
	size, err := f.Seek(0, io.SeekEnd)
	r.size = uint64(size)
	return err
}
