package nbdclient

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
)

var _ capture.Disk = (*Client)(nil)

func run(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newImage(t *testing.T, size string) string {
	image := filepath.Join(t.TempDir(), "disk")
	run(t, "qemu-img", "create", "-f", "qcow2", image, size)
	return image
}

func serve(t *testing.T, image string, args ...string) (*Client, *os.Process) {
	o := Options{Socket: image + ".sock", Export: "vda"}
	cmd := exec.Command("qemu-nbd", append(args, "-f", "qcow2", "-t", "-e", "0", "-x", o.Export, "-k", o.Socket, image)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		c, err := Dial(t.Context(), o)
		if err == nil {
			t.Cleanup(func() { _ = c.Close() })
			return c, cmd.Process
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

func TestQemuReadsAndWrites(t *testing.T) {
	image := newImage(t, "40M")
	c, _ := serve(t, image)
	if e, ok := c.NextData(0); ok {
		t.Fatalf("a new image has data at %v", e)
	}
	want := make([]byte, c.Size())
	var wg sync.WaitGroup
	for worker := range uint64(8) {
		wg.Go(func() {
			for i := worker; i < 400; i += 8 {
				off := 1<<20 + i*9001
				p, got := want[off:][:4096], make([]byte, 4096)
				copy(p, bytes.Repeat([]byte{byte(i), byte(worker + 1)}, 2048))
				if err := errors.Join(c.WriteAt(p, off), c.ReadAt(got, off)); err != nil || !bytes.Equal(got, p) {
					t.Errorf("block %d differs: %v", i, err)
				}
			}
		})
	}
	wg.Wait()
	for i, punch := range []bool{true, false} {
		e := redoubt.Extent{Off: uint64(i+2)<<20 + 7, Len: 200_000}
		must(t, c.Zero(e, punch))
		clear(want[e.Off:e.End()])
	}
	must(t, c.Sync())
	must(t, os.WriteFile(image+".want", want, 0o600))
	run(t, "qemu-img", "compare", "-U", "-f", "qcow2", "-F", "raw", image, image+".want")

	got := make([]byte, len(want))
	for e, ok := c.NextData(0); ok; e, ok = c.NextData(e.End()) {
		must(t, c.ReadAt(got[e.Off:e.End()], e.Off))
	}
	if !bytes.Equal(got, want) {
		t.Error("NextData misses what was written after its first call")
	}
	if err := c.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("a read of several requests differs: %v", err)
	}
	if c.ReadAt(got, 1) == nil {
		t.Error("a read beyond the end succeeded")
	}
}

func TestQemuBlockStatus(t *testing.T) {
	image := newImage(t, "16T")
	run(t, "qemu-io", "-f", "qcow2", "-c", "write 0 64k", image)
	run(t, "qemu-img", "bitmap", "--add", "-g", "64k", image, "b")
	run(t, "qemu-io", "-f", "qcow2", "-c", "write 5G 128k", "-c", "write 15T 64k", image)
	want := []redoubt.Extent{{Len: 64 << 10}, {Off: 5 << 30, Len: 128 << 10}, {Off: 15 << 40, Len: 64 << 10}}
	c, _ := serve(t, image, "-r", "-B", "b")

	var data, dirty []redoubt.Extent
	for e, ok := c.NextData(0); ok; e, ok = c.NextData(e.End()) {
		data = append(data, e)
	}
	must(t, c.Dirty("b", func(e redoubt.Extent) { dirty = append(dirty, e) }))
	if !slices.Equal(data, want) || !slices.Equal(dirty, want[1:]) {
		t.Errorf("data %v, dirty %v", data, dirty)
	}
	requests := c.cookie
	if _, ok := c.NextData(15<<40 + 1<<30); ok || c.cookie != requests {
		t.Error("the last hole is not cached")
	}
	if err := c.Dirty("other", nil); !errors.Is(err, ErrNoBitmap) {
		t.Errorf("missing bitmap: %v", err)
	}
	if err := c.WriteAt([]byte{1}, 0); err == nil {
		t.Error("a write to a read-only export succeeded")
	}
	must(t, c.ReadAt(make([]byte, 1), 0))
}

func TestQemuHangs(t *testing.T) {
	c, server := serve(t, newImage(t, "16M"))
	impatient, err := Dial(t.Context(), c.opts)
	must(t, err)
	defer impatient.Close()
	impatient.opts.Timeout = 50 * time.Millisecond
	must(t, server.Signal(syscall.SIGSTOP))
	_, err = syscall.Wait4(server.Pid, nil, syscall.WUNTRACED, nil)
	must(t, err)

	blocked := make(chan error)
	go func() { blocked <- c.WriteAt(make([]byte, 8<<20), 0) }()
	if err := impatient.ReadAt(make([]byte, 1), 0); !errors.Is(err, ErrTimeout) {
		t.Errorf("read: %v", err)
	}
	if e, ok := impatient.NextData(5); !ok || e != (redoubt.Extent{Off: 5, Len: 16<<20 - 5}) {
		t.Errorf("NextData without an answer: %v, %v", e, ok)
	}
	if _, err := Dial(t.Context(), impatient.opts); !errors.Is(err, ErrTimeout) {
		t.Errorf("handshake: %v", err)
	}
	must(t, c.Close())
	if err := <-blocked; !errors.Is(err, redoubt.ErrClosed) {
		t.Errorf("interrupted write: %v", err)
	}
}
