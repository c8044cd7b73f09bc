package archive

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// releasedDisks returns the content of the two points in testdata/released.
func releasedDisks() []*testDisk {
	d := newDisk(65 << 30)
	d.scramble(64<<30, blockSize)
	for i := range uint64(32) {
		d.write(i*blockSize, bytes.Repeat([]byte{byte(i)}, blockSize))
	}
	first := d.clone()
	d.scramble(3*blockSize, blockSize)
	return []*testDisk{first, d}
}

// Commit 9c6dc93e wrote testdata/released to MinIO, and rclone copied it. Never write it again.
func TestReleasedArchiveRestores(t *testing.T) {
	dir, err := filepath.Abs("testdata/released")
	must(t, err)
	text, err := os.ReadFile(dir + "/recovery-key.txt")
	must(t, err)
	id, err := secret.ParseIdentity(text)
	must(t, err)
	b, err := Connect(Config{URL: dir})
	must(t, err)
	keys, err := Keys(t.Context(), b, id)
	must(t, err)
	a := New(b, keys[0])
	points, err := a.Points(t.Context(), "")
	must(t, err)
	for i, d := range releasedDisks() {
		d.expect(t, a, points[i])
	}
}
