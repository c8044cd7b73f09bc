package snapshot

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
)

// QEMU must find the image consistent, and append nothing but data to it.
func TestScratchFileIsAnImage(t *testing.T) {
	if _, err := exec.LookPath("qemu-io"); err != nil {
		t.Skip(err)
	}
	for _, size := range []uint64{cluster + 512, 2 << 30, 4<<40 + 512} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			if testing.Short() && size > headroom {
				t.Skip("not applicable: -short leaves out cases that reserve over 1 GiB")
			}
			path := filepath.Join(t.TempDir(), "scratch")
			if err := createScratch(path, size); err != nil {
				t.Fatal(err)
			}
			script := fmt.Sprintf(`qemu-io -f qcow2 -c 'write 0 512' -c 'write %d 512' "$0" && qemu-img check "$0" && test $(stat -c %%s "$0") = %d`,
				size-512, (layoutFor(size).data+2)*cluster)
			if out, err := exec.Command("sh", "-xc", script, path).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		})
	}
}
