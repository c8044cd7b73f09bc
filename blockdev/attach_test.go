package blockdev

import (
	"context"
	"encoding/hex"
	"errors"
	"os"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// The bytes are those that nbd-client's libnl makes on a little-endian host.
func TestConnectMessage(t *testing.T) {
	m := connectMessage{index: 3, size: 1 << 30, blockSize: 4096, flags: 0x16d, timeout: 30, deadTimeout: 60, fds: []int{7, 8}}
	got, err := m.encode()
	if err != nil {
		t.Fatal(err)
	}
	want := "08000100" + "03000000" + // INDEX
		"0c000200" + "0000004000000000" + // SIZE_BYTES
		"0c000300" + "0010000000000000" + // BLOCK_SIZE_BYTES
		"0c000500" + "6d01000000000000" + // SERVER_FLAGS
		"0c000400" + "1e00000000000000" + // TIMEOUT
		"0c000800" + "3c00000000000000" + // DEAD_CONN_TIMEOUT
		"1c000780" + // SOCKETS
		"0c000180" + "08000100" + "07000000" +
		"0c000180" + "08000100" + "08000000"
	if hex.EncodeToString(got) != want {
		t.Errorf("encoded\n%x, want\n%s", got, want)
	}
}

// A lost connection is replaced without a word about sectors, size or flags:
// the kernel would wait for requests that wait for the connection.
func TestReconnectMessage(t *testing.T) {
	got, err := connectMessage{index: 1, backend: "protection group db/b", fds: []int{7}}.encode()
	if err != nil {
		t.Fatal(err)
	}
	want := "08000100" + "01000000" + // INDEX
		"1a000a00" + hex.EncodeToString([]byte("protection group db/b\x00")) + "0000" + // BACKEND_IDENTIFIER
		"10000780" + "0c000180" + "08000100" + "07000000" // SOCKETS
	if hex.EncodeToString(got) != want {
		t.Errorf("encoded\n%x, want\n%s", got, want)
	}
}

// A device goes on with the disk that it was attached to, and no other.
func TestReconnectToTheSameDisk(t *testing.T) {
	for _, c := range []struct {
		was     attachedDevice
		backend string
		size    uint64
		same    bool
	}{
		{attachedDevice{1 << 20, "g/a"}, "g/a", 1 << 20, true},
		{attachedDevice{1 << 20, "g/a"}, "g/a", 2 << 20, true}, // has grown
		{attachedDevice{1 << 20, "g/a"}, "g/a", 1 << 19, false},
		{attachedDevice{1 << 20, "g/a"}, "g/b", 1 << 20, false},
		{attachedDevice{1 << 20, ""}, "g/a", 1 << 20, true}, // nobody can tell
		{attachedDevice{1 << 20, ""}, "g/a", 2 << 20, false},
	} {
		if err := c.was.same(c.backend, c.size); (err == nil) != c.same || err != nil && !errors.Is(err, redoubt.ErrState) {
			t.Errorf("%+v and %q of %d bytes: %v", c.was, c.backend, c.size, err)
		}
	}
}

// nbd-client, an earlier redoubt and kernels before 5.14 keep no name with a device: a
// mount of before a failover cannot be refused, and must not come back without a word.
func TestReconnectWithoutANameIsSaid(t *testing.T) {
	for backend, said := range map[string]bool{"": true, "g/a": false} {
		if got := (attachedDevice{1 << 20, backend}).doubt(); (got != "") != said {
			t.Errorf("attached to %q: %q", backend, got)
		}
	}
}

// The sectors are the disk's, as the server tells them.
func TestAttachedSectors(t *testing.T) {
	for told, want := range map[uint32]int{0: 512, 1: 512, 512: 512, 4096: 4096, 65536: 512, 1000: 512} {
		if got := (&AttachOptions{}).sector(agreed{sector: told}); got != want {
			t.Errorf("the server says %d: sectors of %d, want %d", told, got, want)
		}
	}
	if got := (&AttachOptions{BlockSize: 1024}).sector(agreed{sector: 4096}); got != 1024 {
		t.Errorf("asked for 1024, got %d", got)
	}
}

func TestKernelReplies(t *testing.T) {
	b, _ := hex.DecodeString("0800010005000000")
	if n, err := decodeIndex(b); err != nil || n != 5 {
		t.Errorf("index %d, %v", n, err)
	}
	if _, err := decodeIndex(nil); err == nil {
		t.Error("an answer without an index passed")
	}
}

func TestAttachWithoutKernel(t *testing.T) {
	if _, err := os.Stat("/sys/block/nbd0"); err == nil {
		t.Skip("not applicable: this kernel has NBD; the test is about one that has not")
	}
	_, err := Attach(context.Background(), AttachOptions{Socket: "/nonexistent", Export: "x"})
	if !errors.Is(err, redoubt.ErrUnavailable) || redoubt.Hint(err) == "" {
		t.Errorf("attach: %v, hint %q", err, redoubt.Hint(err))
	}
	if err := Detach("/dev/nbd0"); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Errorf("detach: %v", err)
	}
	if _, err := Attach(context.Background(), AttachOptions{Socket: "/nonexistent", Export: "x", Reconnect: true}); !errors.Is(err, redoubt.ErrInvalid) {
		t.Errorf("reconnect of no device: %v", err)
	}
	for _, dev := range []string{"nbd0", "/dev/sda", "/dev/nbd", "/dev/nbd-1", "/dev/nbd0p1"} {
		if err := Detach(dev); !errors.Is(err, redoubt.ErrInvalid) {
			t.Errorf("detach %q: %v", dev, err)
		}
	}
}
