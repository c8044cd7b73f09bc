package site

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// CopyFile copies an image; holes stay holes.
func CopyFile(ctx context.Context, from, to string) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer src.Close()
	info, err := src.Stat()
	if err != nil {
		return err
	}
	dst, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, info.Mode().Perm())
	if err != nil {
		return err
	}
	return errors.Join(copyData(ctx, dst, src), dst.Close())
}

// copyData writes the blocks of src that are not all zeros to the empty file dst.
func copyData(ctx context.Context, dst, src *os.File) error {
	size, err := src.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	buf := make([]byte, 1<<20)
	for off := int64(0); off < size && ctx.Err() == nil; off += int64(len(buf)) {
		next, err := src.Seek(off, unix.SEEK_DATA)
		if errors.Is(err, syscall.ENXIO) { // only a hole is left
			break
		}
		if err == nil { // a block device does not report holes
			off = next
		}
		n, err := src.ReadAt(buf, off)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if err := writeNonZero(dst, buf[:n], off); err != nil {
			return err
		}
	}
	return errors.Join(ctx.Err(), dst.Truncate(size))
}

// writeNonZero writes each run of blocks of p that are not all zeros.
func writeNonZero(dst *os.File, p []byte, off int64) error {
	var zeros [4096]byte
	for start, end := 0, 0; start < len(p); start = end + len(zeros) {
		for end = start; end < len(p); {
			block := p[end:min(end+len(zeros), len(p))]
			if bytes.Equal(block, zeros[:len(block)]) {
				break
			}
			end += len(block)
		}
		if _, err := dst.WriteAt(p[start:end], off+int64(start)); err != nil {
			return err
		}
	}
	return nil
}
