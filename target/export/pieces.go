package export

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// pieceSize is how many bytes of a disk one sparse file holds: ext4 has no
// file of 16 TiB.
const pieceSize = 8 << 40

// pieces is a sparse file in several parts: path, path.1, path.2 and so on. Each ends with a stamp.
type pieces struct {
	fs   vfs.FS
	path string
	each uint64 // bytes of all files but the last, without the stamp

	mu      sync.RWMutex // held for writing only while the disk grows
	size    uint64
	files   []vfs.File // for the stamps and the metadata, which are never encrypted
	content []vfs.File // the disk's bytes in the same files

	oldest, newest stamp // of those that the files had when they were opened

	stamped atomic.Uint64 // the count of syncs that the stamps of all files have reached
}

// openPieces opens the files. Unless create is set, one that is missing or too short is an error.
func openPieces(fsys vfs.FS, path string, size uint64, create bool, key fileKey) (*pieces, error) {
	p := &pieces{fs: fsys, path: path, size: size, each: pieceSize}
	if fi, err := fsys.Stat(path); err == nil && fi.Size() > pieceSize+stampSize {
		p.each = redoubt.MaxDiskSize // made before there were pieces
	}
	if err := p.openRest(create, key); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	p.stamped.Store(p.oldest.syncs)
	return p, nil
}

// openRest opens the files that are not open yet.
func (p *pieces) openRest(create bool, key fileKey) error {
	for at := uint64(len(p.files)) * p.each; at < p.size || at == 0; at += p.each {
		name := p.path
		if at > 0 {
			name = fmt.Sprintf("%s.%d", p.path, at/p.each)
		}
		if err := p.openNext(name, create, key); err != nil {
			return asDamage(name, err)
		}
	}
	return nil
}

// open returns the files.
func (p *pieces) open() ([]vfs.File, []vfs.File) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.files, p.content
}

// grow makes s durable at the ends of files of a larger size, and then calls commit. Until that has
// succeeded, the stamps at the old ends count.
func (p *pieces) grow(size uint64, s stamp, key fileKey, commit func() error) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before, files := p.size, len(p.files)
	defer func() {
		if err != nil {
			for _, f := range p.files[files:] {
				_ = f.Close() // It holds no data.
			}
			p.size, p.files, p.content = before, p.files[:files], p.content[:files]
		}
	}()
	p.size = size
	if err := p.openRest(true, key); err != nil {
		return vfs.NeedsSpace{Err: err}
	}
	if err := p.stampLocked(s); err != nil {
		return err
	}
	if err := syncAll(p.content); err != nil {
		return err
	}
	return commit()
}

func (p *pieces) openNext(name string, create bool, key fileKey) error {
	flags := os.O_RDWR
	if create {
		flags |= os.O_CREATE
	}
	f, err := p.fs.OpenFile(name, flags, 0o600)
	if err != nil {
		return err
	}
	i := len(p.files)
	p.files, p.content = append(p.files, f), append(p.content, key.content(f))
	size, err := f.Size()
	switch {
	case err != nil:
		return err
	case size < p.length(i) && create:
		err = f.Truncate(p.length(i))
	case size < p.length(i):
		err = damaged(name, "the file has %d bytes instead of %d", size, p.length(i))
	}
	if err != nil {
		return err
	}
	s, err := readStamp(f, p.length(i))
	if i == 0 || s.syncs < p.oldest.syncs {
		p.oldest = s
	}
	if s.syncs > p.newest.syncs {
		p.newest = s
	}
	return err
}

// length returns how many bytes of the disk file number i holds.
func (p *pieces) length(i int) int64 { return int64(min(p.size-uint64(i)*p.each, p.each)) }

// checkStamps fails if a file was truncated, or overwritten with an older copy, since it was stamped.
func (p *pieces) checkStamps() error {
	p.mu.RLock()
	defer p.mu.RUnlock()
	want := p.stamped.Load()
	for i, f := range p.files {
		size, err := f.Size()
		if err != nil {
			return err
		}
		if size < p.length(i)+stampSize {
			return fmt.Errorf("%s was truncated while it was in use: %w", f.Name(), errDamaged)
		}
		// A stamp that is being written may be unreadable, which proves nothing.
		if s, err := readStamp(f, p.length(i)); err == nil && s.syncs < want {
			return fmt.Errorf("%s was overwritten with an older copy while it was in use: %w", f.Name(), errDamaged)
		}
	}
	return nil
}

// stamp writes s to the end of all files. The next Sync makes it durable.
func (p *pieces) stamp(s stamp) error {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.stampLocked(s)
}

func (p *pieces) stampLocked(s stamp) error {
	for i, f := range p.files {
		if _, err := f.WriteAt(s.encode(), p.length(i)); err != nil {
			return vfs.WriteError(f, err)
		}
	}
	p.stamped.Store(s.syncs)
	return nil
}

// parts calls fn for the parts of [off, off+n); done is where the part
// begins in the range.
func (p *pieces) parts(off, n uint64, fn func(f vfs.File, at int64, done, n uint64) error) error {
	_, content := p.open()
	for done := uint64(0); done < n; {
		i := (off + done) / p.each
		at := (off + done) % p.each
		part := min(n-done, p.each-at)
		if i >= uint64(len(content)) {
			return redoubt.ErrOutOfRange
		}
		if err := fn(content[i], int64(at), done, part); err != nil {
			return err
		}
		done += part
	}
	return nil
}

func (p *pieces) ReadAt(b []byte, off uint64) error {
	return p.parts(off, uint64(len(b)), func(f vfs.File, at int64, done, n uint64) error {
		_, err := f.ReadAt(b[done:done+n], at)
		return err
	})
}

func (p *pieces) WriteAt(b []byte, off uint64) error {
	return p.parts(off, uint64(len(b)), func(f vfs.File, at int64, done, n uint64) error {
		_, err := f.WriteAt(b[done:done+n], at)
		return p.writeError(err)
	})
}

func (p *pieces) writeError(err error) error {
	files, _ := p.open()
	return vfs.WriteError(files[0], err)
}

// allocated returns the first run of blocks at or after a block that may take space. It may reach
// beyond the disk's end.
func (p *pieces) allocated(block uint64) (_ blockRun, ok bool) {
	files, _ := p.open()
	for off := block * overlayBlock; off/p.each < uint64(len(files)); off = nextMultiple(off, p.each) {
		start := off - off%p.each
		from, to, err := vfs.NextData(files[off/p.each], int64(off-start))
		if errors.Is(err, io.EOF) {
			continue
		}
		if err != nil || to <= from {
			return blockRun{block, allocMaxBlock}, true
		}
		return blocksOf(start+uint64(from), uint64(to-from)), true
	}
	return blockRun{}, false
}

// spaceUsed returns how many bytes the files take. It does not wait while they grow.
func (p *pieces) spaceUsed() (n uint64) {
	if !p.mu.TryRLock() {
		return 0
	}
	defer p.mu.RUnlock()
	for _, f := range p.files {
		n += uint64(vfs.SpaceUsed(f))
	}
	return n
}

// TryReadAt fills b if the page cache has all of it, and reports whether it did.
func (p *pieces) TryReadAt(b []byte, off uint64) bool {
	_, content := p.open()
	at := off % p.each
	return at+uint64(len(b)) <= p.each && vfs.TryReadAt(content[off/p.each], b, int64(at))
}

// WritevAt writes bufs to e, whose length is theirs.
func (p *pieces) WritevAt(bufs [][]byte, e redoubt.Extent) error {
	if at := e.Off % p.each; at+e.Len <= p.each {
		_, content := p.open()
		_, err := content[e.Off/p.each].WritevAt(bufs, int64(at))
		return p.writeError(err)
	}
	return p.WriteAt(slices.Concat(bufs...), e.Off) // it crosses files
}

// startWriteBack does not wait. A failure is left for the next Sync to report.
func (p *pieces) startWriteBack() {
	_, content := p.open()
	for _, f := range content {
		vfs.StartWriteBack(f, 0, 0) // no length: to its end
	}
}

// Punch makes e read as zeros and gives its space back; unix.EOPNOTSUPP if the
// file system cannot.
func (p *pieces) Punch(e redoubt.Extent) error {
	return p.parts(e.Off, e.Len, func(f vfs.File, at int64, _, n uint64) error {
		return p.writeError(f.PunchHole(at, int64(n)))
	})
}

// Sync makes all parts durable. After a failure the caller must not try again.
func (p *pieces) Sync() error {
	_, content := p.open()
	return syncAll(content)
}

func syncAll(files []vfs.File) (err error) {
	for _, f := range files {
		err = errors.Join(err, f.Sync())
	}
	return err
}

// Name returns the path of the first part.
func (p *pieces) Name() string { return p.path }

func (p *pieces) Close() error {
	var err error
	for _, f := range p.files {
		err = errors.Join(err, f.Close())
	}
	return err
}
