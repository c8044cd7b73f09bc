package source

import (
	"errors"
	"os"
	"strings"
	"testing"
)

// The file at the image's path is a copy without the later writes, and closing the disk deletes
// the real image.
func TestRemovingAReplacedImage(t *testing.T) {
	cfg := nbdConfig(t, "")
	h, g := openOne(t, cfg)
	defer h.Close()
	path := cfg.Groups[0].Disks[0].Path
	if err := errors.Join(os.Remove(path), os.WriteFile(path, make([]byte, 1<<20), 0o600)); err != nil {
		t.Fatal(err)
	}
	_, removeErr := g.RemoveDisk(t.Context(), "d1", nil)
	_, deleteErr := h.Remove(t.Context(), "g", "me", false)
	for _, err := range []error{removeErr, deleteErr} {
		if err == nil || !strings.Contains(err.Error(), "was replaced") {
			t.Errorf("got %v, want a refusal because the image was replaced", err)
		}
	}
	if left, err := h.Remove(t.Context(), "g", "me", true); err != nil || left.Altered == nil {
		t.Errorf("a forced deletion returned %+v, %v; want a warning about the image", left, err)
	}
}
