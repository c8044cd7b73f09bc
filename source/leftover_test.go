package source

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// crashedConfig returns a host whose files are those that a crash just after a flushed write
// leaves behind: the journal has the write, and the image does not.
func crashedConfig(t *testing.T, data []byte, journalElsewhere bool) Config {
	t.Helper()
	cfg := nbdConfig(t, "")
	if journalElsewhere {
		cfg.Groups[0].JournalDir = filepath.Join(t.TempDir(), "journal")
	}
	h, g := openOne(t, cfg)
	if err := g.disks.Close(); err != nil { // nothing is applied from here on
		t.Fatal(err)
	}
	w := []redoubt.Write{{Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Len: uint64(len(data))}, Data: data, CRC: redoubt.Checksum(data)}}
	dir, saved := g.journalDir(), filepath.Join(t.TempDir(), "saved")
	if err := errors.Join(g.journal.Append(w), g.flush(1), os.CopyFS(saved, os.DirFS(dir)), h.Close(), os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(saved))); err != nil {
		t.Fatal(err)
	}
	return cfg
}

func leftovers(t *testing.T, cfg Config) []error {
	t.Helper()
	cfg.Groups = nil
	h, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer closeHost(t, h)
	return h.Leftovers()
}

func TestUnappliedWritesOfARemovedGroupAreReported(t *testing.T) {
	data := bytes.Repeat([]byte{7}, 4096)
	for _, elsewhere := range []bool{false, true} {
		cfg := crashedConfig(t, data, elsewhere)
		if got := leftovers(t, cfg); len(got) != 1 || redoubt.Hint(got[0]) == "" {
			t.Errorf("without the group: %v", got)
		}
		renamed := cfg
		renamed.Groups = []GroupConfig{cfg.Groups[0]}
		renamed.Groups[0].Name, renamed.Groups[0].JournalDir = "other", ""
		if m, _, _ := markImage(cfg.Groups[0].Disks[0].Path); m.Born != 0 { // else the image cannot be recognised
			if _, err := Open(renamed); !errors.Is(err, redoubt.ErrState) {
				t.Fatalf("another group serves the image: %v", err)
			}
		}
		h, _ := openOne(t, cfg) // as the hint says
		closeHost(t, h)
		image, err := os.ReadFile(cfg.Groups[0].Disks[0].Path)
		if got := leftovers(t, cfg); err != nil || len(got) != 0 || !bytes.HasPrefix(image, data) {
			t.Errorf("after the group was served again: %v, %v", got, err)
		}
	}
}
