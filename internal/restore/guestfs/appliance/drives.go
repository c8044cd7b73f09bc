package appliance

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"

	"github.com/pojntfx/go-nbd/pkg/server"

	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const (
	agentLabel   = "agent"
	maxVolumes   = 64      // of one recovery point
	maxOverlay   = 2 << 30 // bytes that an appliance may write, which is the size of the largest XFS log
	overlayBlock = 4096
)

// Volume is a disk or a partition of a recovery point.
type Volume struct {
	Name string
	*io.SectionReader
}

// Point is the volumes of a recovery point that need the appliance.
type Point struct {
	Volumes []Volume
	Close   func()
}

// drives are the volumes of a point and the agent's executable, under an overlay that takes all writes.
// The overlay is kept here and not by QEMU, so that it can be emptied when the point is replaced.
type drives struct {
	names     []string
	sizes     []int64 // the last drive is the executable
	agent     *os.File
	agentSize int64

	mu      sync.Mutex
	point   Point
	overlay vfs.File             // encrypted with a key that exists only in memory
	written map[driveBlock]int64 // offsets in overlay
}

type driveBlock struct {
	drive int
	off   int64
}

// newDrives takes over the point. The drives must be closed even if it fails.
func newDrives(p Point) (d *drives, err error) {
	d = &drives{point: p, written: map[driveBlock]int64{}}
	if len(p.Volumes) > maxVolumes {
		return d, failed("the recovery point has more than %d volumes that need libguestfs", maxVolumes)
	}
	if d.agent, err = os.Open(executable); err != nil {
		return d, err
	}
	if d.agentSize, err = d.agent.Seek(0, io.SeekEnd); err != nil {
		return d, err
	}
	for _, v := range p.Volumes {
		d.names, d.sizes = append(d.names, v.Name), append(d.sizes, v.Size())
	}
	d.sizes = append(d.sizes, (d.agentSize/overlayBlock+1)*overlayBlock)
	temp, err := os.CreateTemp("", "redoubt-overlay-")
	if err != nil {
		return d, err
	}
	file, err := vfs.FromOS(temp)
	if err == nil {
		d.overlay = cryptfs.Wrap(file, secret.NewKey())
	}
	return d, errors.Join(err, os.Remove(temp.Name()))
}

func (d *drives) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.point.Close()
	_ = d.agent.Close() // neither file has data to keep
	if d.overlay != nil {
		_ = d.overlay.Close()
	}
}

// fits reports whether p can replace the current point.
func (d *drives) fits(p Point) bool {
	return slices.EqualFunc(p.Volumes, d.names, func(v Volume, name string) bool {
		return v.Name == name && v.Size() == d.sizes[slices.Index(d.names, name)]
	})
}

// replace closes the current point and takes over p.
func (d *drives) replace(p Point) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.point.Close()
	d.point = p
	clear(d.written)
}

// serve answers NBD connections until the listener is closed, and waits for them, which end with ctx.
// It calls fail if a drive cannot be read or written, because the guest kernel would blame the file system.
func (d *drives) serve(ctx context.Context, l net.Listener, fail func(error)) {
	var exports []*server.Export
	for i := range d.sizes {
		exports = append(exports, &server.Export{Name: driveLabel(i), Backend: drive{d, i, fail}})
	}
	exports[len(d.names)].Name = agentLabel
	var conns sync.WaitGroup
	defer conns.Wait()
	for range exports { // QEMU connects once for each drive
		conn, err := l.Accept()
		if err != nil {
			return
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		conns.Go(func() { _ = server.Handle(conn, exports, nil) }) // the helper reports why QEMU has gone
	}
}

// drive is one NBD export.
type drive struct {
	*drives
	index int
	fail  func(error)
}

func (d drive) Size() (int64, error) { return d.sizes[d.index], nil }

func (d drive) Sync() error { return nil }

func (d drive) ReadAt(p []byte, off int64) (int, error) { return d.access(p, off, d.read) }

func (d drive) WriteAt(p []byte, off int64) (int, error) { return d.access(p, off, d.write) }

func (d drive) access(p []byte, off int64, do func([]byte, int64) error) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	err := failed("the appliance has accessed a volume beyond its end")
	if off >= 0 && off <= d.sizes[d.index]-int64(len(p)) {
		err = do(p, off)
	}
	if err != nil {
		d.fail(err)
		return 0, err
	}
	return len(p), nil
}

func (d drive) read(p []byte, off int64) error {
	var from io.ReaderAt = d.agent
	if d.index < len(d.names) {
		from = d.point.Volumes[d.index]
	}
	n, err := from.ReadAt(p, off)
	if err != nil && err != io.EOF { //nolint:errorlint // an error of the point may wrap EOF
		return err
	}
	clear(p[n:])
	return eachBlock(p, off, func(part []byte, block, skip int64) (err error) {
		if at, ok := d.written[driveBlock{d.index, block}]; ok {
			_, err = d.overlay.ReadAt(part, at+skip)
		}
		return err
	})
}

func (d drive) write(p []byte, off int64) error {
	whole := make([]byte, overlayBlock)
	return eachBlock(p, off, func(part []byte, block, skip int64) error {
		if len(part) < overlayBlock {
			if err := d.read(whole, block); err != nil {
				return err
			}
		}
		copy(whole[skip:], part)
		at, ok := d.written[driveBlock{d.index, block}]
		if !ok {
			if at = int64(len(d.written)) * overlayBlock; at >= maxOverlay {
				return failed("replaying the journals has written more than %d GiB", maxOverlay>>30)
			}
			d.written[driveBlock{d.index, block}] = at
		}
		if _, err := d.overlay.WriteAt(whole, at); err != nil {
			return failed("cannot replay a journal in %s: %v", os.TempDir(), errors.Unwrap(err))
		}
		return nil
	})
}

// eachBlock splits a range at the overlay's blocks. fn gets each part, the offset of its block, and its offset in the block.
func eachBlock(p []byte, off int64, fn func(part []byte, block, skip int64) error) error {
	for len(p) > 0 {
		skip := off % overlayBlock
		n := min(int64(len(p)), overlayBlock-skip)
		if err := fn(p[:n], off-skip, skip); err != nil {
			return err
		}
		p, off = p[n:], off+n
	}
	return nil
}
