package appliance

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWritesOfTheApplianceAreEncrypted(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	want := bytes.Repeat([]byte("."), 3*overlayBlock)
	volume := io.NewSectionReader(bytes.NewReader(bytes.Clone(want)), 0, int64(len(want)))
	all, err := newDrives(Point{Volumes: []Volume{{"v", volume}}, Close: func() {}})
	defer all.close()
	if err != nil {
		t.Fatal(err)
	}
	d, text := drive{all, 0, func(error) {}}, []byte("a replayed journal entry")
	copy(want[overlayBlock-5:], text)
	if _, err := d.WriteAt(text, overlayBlock-5); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(want)-7)
	if _, err := d.ReadAt(got, 7); err != nil || !bytes.Equal(got, want[7:]) {
		t.Errorf("the drive has other content: %v", err)
	}
	var stored []byte
	descriptors, _ := filepath.Glob("/proc/self/fd/*") // the overlay has no name; the pattern is valid
	for _, fd := range descriptors {
		if name, _ := os.Readlink(fd); strings.HasPrefix(name, os.TempDir()) {
			stored, err = os.ReadFile(fd)
		}
	}
	if err != nil || len(stored) != 2*overlayBlock || bytes.Contains(stored, text[5:]) {
		t.Errorf("the overlay has %d bytes, or is not encrypted: %v", len(stored), err)
	}
}
