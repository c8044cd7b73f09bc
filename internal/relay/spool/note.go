package spool

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// InstanceFile holds the random name of a relay's folder of spools.
const InstanceFile = "relay.instance"

const (
	trimmedFile = "trimmed"

	frameInstance = 4
	frameTrimmed  = 5
)

// WriteInstance keeps the name in dir, durably.
func WriteInstance(fsys vfs.FS, dir, name string) error {
	return writeNote(fsys, filepath.Join(dir, InstanceFile), frameInstance, []byte(name))
}

// ReadInstance returns the name that is kept in dir.
func ReadInstance(fsys vfs.FS, dir string) (string, error) {
	_, name, err := readNote(fsys, filepath.Join(dir, InstanceFile), frameInstance, 0)
	return string(name), err
}

// Trimmed returns up to which LSN Trim has deleted, but no more than lies before a run that has
// begun since; 0 if that is not known. It tells what was delivered from what was lost.
func (s *Spool) Trimmed() redoubt.LSN {
	n, _, err := readNote(s.opt.FS, filepath.Join(s.opt.Dir, trimmedFile), frameTrimmed, 1)
	if err != nil {
		return 0
	}
	return redoubt.LSN(n[0])
}

func (s *Spool) noteTrimmed(upTo redoubt.LSN) error {
	return writeNote(s.opt.FS, filepath.Join(s.opt.Dir, trimmedFile), frameTrimmed, pack(uint64(upTo)))
}

// untrim lowers Trimmed to last, for the secondary may have gone back: what follows must not pass
// for delivered after a restart. Without room it is not known any more.
func (s *Spool) untrim(last redoubt.LSN) error {
	if s.Trimmed() <= last || s.noteTrimmed(last) == nil {
		return nil
	}
	if err := s.opt.FS.Remove(filepath.Join(s.opt.Dir, trimmedFile)); err != nil {
		return err
	}
	return s.opt.FS.SyncDir(s.opt.Dir)
}

// writeNote replaces a file of one small frame.
func writeNote(fsys vfs.FS, path string, typ uint8, body []byte) error {
	var b bytes.Buffer // which never fails
	_ = wire.WritePreface(&b, tag())
	_ = wire.WriteFrame(&b, typ, body)
	return vfs.WriteAtomic(fsys, path, b.Bytes())
}

func readNote(fsys vfs.FS, path string, typ uint8, count int) (numbers []uint64, rest []byte, err error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := wire.ReadPreface(io.NewSectionReader(f, 0, wire.PrefaceLen), tag()); err != nil {
		return nil, nil, err
	}
	return readFrame(f, wire.PrefaceLen, redoubt.SectorSize, typ, count)
}
