package cluster

import (
	"os"
	"path/filepath"
	"testing"
)

func TestReadCatalogReportsACorruptFrame(t *testing.T) {
	s := newSite(t, 3)
	l := s.leader()
	s.propose(l, createG("g"))
	l.stop()
	c, err := ReadCatalog(l.dir)
	noErr(t, err)
	noErr(t, c.CutShort)

	files, err := filepath.Glob(filepath.Join(l.dir, walDir, "*.wal"))
	noErr(t, err)
	raw, err := os.ReadFile(files[0])
	noErr(t, err)
	const firstFrame = 32
	raw[firstFrame] = 'x'
	noErr(t, os.WriteFile(files[0], raw, 0o600))
	c, err = ReadCatalog(l.dir)
	noErr(t, err)
	if c.Damage == nil && c.CutShort == nil {
		t.Error("the log was taken to end at the corrupt frame")
	}
}
