package bootcheck

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// image is what the checks need of an initramfs. The distributions' tools would unpack it on a protected
// disk, and initramfs-tools cannot extract a single file.
type image struct {
	modules string            // the paths of the virtio drivers, one on each line
	lvm     map[string]string // the text of lvmFiles
	err     error             // why it could not be read
	// squashed says that dracut has put the files into a file system within the archive, so they are unknown.
	squashed bool

	file os.FileInfo
}

// Images remembers each initramfs that a check has read, until the file changes.
type Images map[string]*image

func (s Server) readImage(ctx context.Context, name string) *image {
	f, err := os.Open(s.System.Path(name))
	if err != nil {
		return &image{err: err}
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return &image{err: err}
	}
	if m := s.Images[name]; m != nil && os.SameFile(m.file, st) && m.file.ModTime().Equal(st.ModTime()) && m.file.Size() == st.Size() {
		return m
	}
	m := &image{lvm: map[string]string{}, file: st}
	if m.err = m.read(ctx, bufio.NewReaderSize(f, 64<<10)); s.Images != nil && ctx.Err() == nil {
		s.Images[name] = m
	}
	return m
}

// read reads any number of plain archives, such as that of the microcode, and then a compressed one.
func (m *image) read(ctx context.Context, r *bufio.Reader) error {
	for !m.squashed {
		magic, err := r.Peek(4)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case magic[0] == 0:
			_, err = r.Discard(1)
		case string(magic) == "0707":
			err = m.readArchive(ctx, r)
		default:
			return m.readCompressed(ctx, string(magic[:2]), r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// decompressors are the programs for the less common formats, by their first two bytes.
var decompressors = map[string]string{"\xfd7": "xz", "\x5d\x00": "xz", "\x02\x21": "lz4", "BZ": "bzip2", "\x89L": "lzop"}

func (m *image) readCompressed(ctx context.Context, magic string, r io.Reader) error {
	switch program := decompressors[magic]; {
	case magic == "\x1f\x8b":
		z, err := gzip.NewReader(r)
		if err != nil {
			return err
		}
		return m.readArchive(ctx, z)
	case magic == "\x28\xb5":
		z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true))
		if err != nil {
			return err
		}
		defer z.Close()
		return m.readArchive(ctx, z)
	case program != "":
		cmd := exec.CommandContext(ctx, program, "-dc")
		cmd.Stdin = r
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			return err
		}
		err = m.readArchive(ctx, out)
		_, _ = cmd.Process.Kill(), cmd.Wait() // A failure of the program has left the archive incomplete.
		return err
	}
	return errors.New("its format is unknown")
}

// readArchive reads one cpio archive. See the kernel's Documentation/driver-api/early-userspace/buffer-format.rst.
func (m *image) readArchive(ctx context.Context, r io.Reader) error {
	const headerSize, sizeAt, nameSizeAt, maxText = 110, 54, 94, 1 << 20
	read := func(n uint64) (string, error) {
		p := make([]byte, n)
		_, err := io.ReadFull(r, p)
		return string(p), err
	}
	for ctx.Err() == nil {
		header, err := read(headerSize)
		size, err1 := strconv.ParseUint(header[sizeAt:][:8], 16, 32)
		nameSize, err2 := strconv.ParseUint(header[nameSizeAt:][:8], 16, 16)
		if err := errors.Join(err, err1, err2); err != nil {
			return errors.New("it is damaged or incomplete")
		}
		name, err := read(nameSize + -(headerSize+nameSize)&3)
		name, size = path.Join("/", strings.TrimRight(name, "\x00")), size+-size&3
		switch {
		case err != nil, name == "/TRAILER!!!":
			return err
		case name == "/squash-root.img":
			m.squashed = true
			return nil
		case slices.Contains(lvmFiles, name) && size < maxText:
			m.lvm[name], err = read(size)
		default:
			if strings.Contains(name, "/virtio") {
				m.modules += name + "\n"
			}
			_, err = io.CopyN(io.Discard, r, int64(size))
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}
