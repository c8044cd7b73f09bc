package spool

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt/internal/vfs"
	"github.com/redoubt-dr/redoubt/internal/wire"
)

// InstanceFile holds the random name of a relay's folder of spools.
const InstanceFile = "relay.instance"

const frameInstance = 4

// WriteInstance keeps the name in dir, durably.
func WriteInstance(fsys vfs.FS, dir, name string) error {
	var b bytes.Buffer // which never fails
	_ = wire.WritePreface(&b, tag())
	_ = wire.WriteFrame(&b, frameInstance, []byte(name))
	return vfs.WriteAtomic(fsys, filepath.Join(dir, InstanceFile), b.Bytes())
}

// ReadInstance returns the name that is kept in dir.
func ReadInstance(fsys vfs.FS, dir string) (_ string, err error) {
	f, err := fsys.OpenFile(filepath.Join(dir, InstanceFile), os.O_RDONLY, 0)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	_, name, err := readFrame(f, wire.PrefaceLen, runAt, frameInstance, 0)
	if err := errors.Join(err, wire.ReadPreface(io.NewSectionReader(f, 0, wire.PrefaceLen), tag())); err != nil {
		return "", err
	}
	return string(name), nil
}
