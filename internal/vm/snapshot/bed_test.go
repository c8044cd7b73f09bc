package snapshot

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

const diskSize = 16 << 20

func TestMain(m *testing.M) {
	guard := flag.String(GuardFlag, "", "run as the guard")
	holder := flag.String(HolderFlag, "", "run as a holder")
	var err error
	switch flag.Parse(); {
	case flag.NArg() == 5:
		cutOnce(flag.Arg(0), flag.Arg(1), flag.Arg(2), flag.Arg(3), flag.Arg(4))
	case flag.NArg() == 3:
		err = cutProxmoxOnce(flag.Arg(0), flag.Arg(1), flag.Arg(2))
	case *guard != "":
		err = Guard(*guard, slog.Default())
	case *holder != "":
		err = Hold(*holder, slog.Default())
	default:
		m.Run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// checker examines the cuts of either hypervisor.
type checker struct {
	*testing.T
	names []string // of the disks
}

// bed is a domain that needs no guest, because QEMU's monitor writes through its devices.
type bed struct {
	checker
	*virt.Host
	m  *Machine
	vm string
}

func onBothVersions(t *testing.T, test func(*testing.T, *virt.Host)) {
	if testing.Short() {
		t.Skip("starts libvirt")
	}
	for _, name := range []string{"installed", "backports"} {
		t.Run(name, func(t *testing.T) {
			test(t, virt.NewHostWith(t, virt.Options{Backports: name == "backports", SharedLoopback: true}))
		})
	}
}

func newBed(t *testing.T, h *virt.Host, disks ...virt.Disk) *bed {
	return newBedWith(t, h, virt.Domain{Disks: disks})
}

func newBedWith(t *testing.T, h *virt.Host, d virt.Domain) *bed {
	d.Name = filepath.Base(h.Dir)
	b := &bed{checker: checker{T: t}, Host: h, vm: d.Name}
	h.Define(d)
	for i := range d.Disks {
		b.names = append(b.names, fmt.Sprintf("vd%c", 'a'+i))
	}
	b.m = New(Options{Libvirt: libvirt.New(h.Path("/run/libvirt/libvirt-sock")), UUID: uuid.MustParse(h.Virsh("domuuid", b.vm)),
		RunDir: filepath.Join(h.Dir, "run"), ScratchDir: filepath.Join(h.Dir, "scratch")})
	b.must(os.Mkdir(b.m.o.RunDir, 0o700))
	return b
}

// localDisks returns a qcow2 image with a backing file named "base", a raw image and a device.
func localDisks(h *virt.Host) []virt.Disk {
	top := virt.Disk{Path: filepath.Join(h.Dir, "top"), Format: "qcow2"}
	base := h.NewDisk("base", "qcow2", diskSize)
	h.Run("qemu-io", "-c", "write -P 99 8M 4k", base.Path)
	h.Run("qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", base.Path, top.Path)
	return []virt.Disk{top, h.NewDisk("raw", "raw", diskSize), h.NewLoopDisk("loop", diskSize)}
}

func (b *checker) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *bed) start() { b.Virsh("start", b.vm, "--paused") }

func block(off uint64) redoubt.Extent { return redoubt.Extent{Off: off, Len: 4096} }

func writeCommand(disk int, e redoubt.Extent, fill byte) string {
	return fmt.Sprintf(`qemu-io -d virtio-disk%d/virtio-backend "write -P %d %d %d"`, disk, fill, e.Off, e.Len)
}

// write fills a range of every disk.
func (b *bed) write(e redoubt.Extent, fill byte) {
	b.Helper()
	for i := range b.names {
		var out string
		b.must(b.m.o.Libvirt.QMP(b.Context(), b.vm, "human-monitor-command", object{"command-line": writeCommand(i, e, fill)}, &out))
		if out != "" {
			b.Fatal(out)
		}
	}
}

func (b *bed) cut(since string) capture.Cut {
	b.Helper()
	names := append([]string{"absent"}, b.names...)
	c, err := b.m.Cut(b.Context(), since, names)
	for try := 0; try < 5 && errors.Is(err, errGivenUp); try++ { // a loaded machine can be too slow for the guard
		c, err = b.m.Cut(b.Context(), since, names)
	}
	b.must(err)
	if c.Disk("absent") != nil {
		b.Fatal("the cut has a disk that the VM lacks")
	}
	return c
}

// finish checks and closes a cut, and returns its ID.
func (b *checker) finish(c capture.Cut) string {
	b.Helper()
	b.must(c.Check())
	b.must(c.Close())
	return c.ID()
}

func (b *bed) wantBusy() {
	b.Helper()
	if _, err := b.m.Cut(b.Context(), "", b.names); !errors.Is(err, capture.ErrBusy) {
		b.Fatalf("Cut returned %v, want ErrBusy", err)
	}
}

func (b *bed) wantUnchanged(since string, want bool) {
	b.Helper()
	for _, name := range b.names {
		if got := b.m.Unchanged(b.Context(), since, []string{name}); got != want {
			b.Fatalf("Unchanged(%s) = %t", name, got)
		}
	}
}

func (b *checker) wantChanges(c capture.Cut, wantKnown bool, want ...redoubt.Extent) capture.Cut {
	b.Helper()
	for _, name := range b.names {
		var got []redoubt.Extent
		known, err := c.Disk(name).Changed(func(e redoubt.Extent) { got = append(got, e) })
		if b.must(err); known != wantKnown || !slices.Equal(got, want) {
			b.Fatalf("changes of %s: %t %v, want %t %v", name, known, got, wantKnown, want)
		}
	}
	return c
}

func (b *checker) wantData(c capture.Cut, e redoubt.Extent, fill byte) {
	b.Helper()
	for _, name := range b.names {
		p := make([]byte, e.Len)
		if b.must(c.Disk(name).ReadAt(p, e.Off)); bytes.Count(p, []byte{fill}) != len(p) {
			b.Fatalf("%s is not filled with %d at %v; it begins with %d", name, fill, e, p[0])
		}
		if data, ok := c.Disk(name).NextData(e.Off); fill != 0 && (!ok || data.Off != e.Off) {
			b.Fatalf("NextData of %s skips %v", name, e)
		}
	}
}

func (b *bed) nodes() string {
	return b.Virsh("qemu-monitor-command", b.vm, `{"execute":"query-named-block-nodes"}`)
}

// awaitClean waits until nothing is left of any cut but bitmaps.
func (b *bed) awaitClean() {
	b.Helper()
	b.Until("the end of the cut", func() error {
		if left := append(listRecords(b.m.o.RunDir), filesIn(b.m.o.ScratchDir, "*.scratch")...); len(left) > 0 {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
	if nodes := b.nodes(); strings.Contains(nodes, ".scratch") || strings.Contains(nodes, "copy-before-write") {
		b.Fatal("QEMU still has nodes of a cut:", nodes)
	}
}
