package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestCorruptFrameIsNotTheEndOfTheLog(t *testing.T) {
	s := newSite(t, 3)
	l := s.leader()
	s.propose(l, createG("g"))
	files, err := filepath.Glob(filepath.Join(l.dir, walDir, "*.wal"))
	noErr(t, err)
	raw, err := os.ReadFile(files[0])
	noErr(t, err)
	middle, _ := intactPart(raw)
	s.commitNext(l, "g", 2)
	s.commitNext(l, "g", 2)
	l.stop()
	c, err := ReadCatalog(l.dir)
	noErr(t, err)
	noErr(t, c.CutShort)

	raw, err = os.ReadFile(files[0])
	noErr(t, err)
	raw[middle] = 0
	noErr(t, os.WriteFile(files[0], raw, 0o600))
	c, err = ReadCatalog(l.dir)
	noErr(t, err)
	if c.Damage == nil && c.CutShort == nil {
		t.Error("the log was taken to end at the corrupt frame")
	}
	l.listen(l.addr)
	if l.node, err = l.tryOpen(); !errors.Is(err, redoubt.ErrCorrupt) {
		t.Errorf("starting the node gives %v, want ErrCorrupt", err)
	}
	noErr(t, Alone(l.dir, quiet())) // the hint's last resort
	noErr(t, refuseCorruptLog(l.dir))
}
