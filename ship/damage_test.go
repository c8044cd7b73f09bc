package ship

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
)

func TestJournalDamageIsReportedWhileItLasts(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	w, dir := newWorld(t), t.TempDir()
	j, err := journal.Open(dir, journal.Options{FS: vfs.OS, Create: true, SegmentSize: 4 << 20, MaxBytes: 64 << 20, Start: redoubt.Position{Epoch: 1}, Logger: quiet()})
	must(err)
	t.Cleanup(func() { must(j.Close()) })
	fill(t, seeded.Rand(t), j, 200, 8192)
	must(j.Sync(t.Context(), 200))

	f, err := os.OpenFile(filepath.Join(dir, "seg-000000"), os.O_RDWR, 0)
	must(err)
	defer f.Close()
	const offset = 32 << 10
	sound := make([]byte, 32<<10)
	_, err = f.ReadAt(sound, offset)
	must(err)
	_, err = f.WriteAt(bytes.Repeat([]byte{'x'}, len(sound)), offset)
	must(err)
	s, _ := w.run(w.options(j, w.receive(newRecorder(t), "n1")))
	await(t, "the report", func() bool { return errors.Is(s.Status().Damage, redoubt.ErrCorrupt) })

	_, err = f.WriteAt(sound, offset)
	must(err)
	await(t, "the end of the report", func() bool { st := s.Status(); return st.Acked.LSN == 200 && st.Damage == nil })
}
