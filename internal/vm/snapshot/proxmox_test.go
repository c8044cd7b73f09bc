package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

func TestProxmoxCuts(t *testing.T) {
	b := newPVEBed(t)
	b.start()
	b.must(b.p.CheckSupported(t.Context()))
	first, last := block(0), block(efiSize-4096)
	b.write(first, 1)
	c := b.wantChanges(b.cut(""), false)
	b.write(first, 2)
	b.write(last, 2)
	b.wantData(c, first, 1)
	b.wantData(c, last, 0)
	(&checker{t, b.names[:1]}).wantData(c, block(8<<20), 99)
	older := b.finish(c)
	b.wantRestored()
	b.wantUnchanged(older, false)

	t.Log("a caller that has crashed may name either of the last two cuts")
	b.finish(b.wantChanges(b.cut(older), true, first, last))
	id := b.finish(b.wantChanges(b.cut(older), true, first, last))
	b.wantUnchanged(id, true)
	c = b.wantChanges(b.cut(id), true)
	b.wantUnchanged(older, false)

	t.Log("discards reach the images during a cut and after it")
	b.names = proxmoxDisks[:2]
	during, after := redoubt.Extent{Off: 1 << 20, Len: cluster}, redoubt.Extent{Off: 2 << 20, Len: cluster}
	b.write(during, 3)
	b.io("discard 1M 64k")
	id = b.finish(c)
	b.write(after, 3)
	b.io("discard 2M 64k")
	c = b.wantChanges(b.cut(id), true, during, after)
	b.wantData(c, during, 0)
	b.wantData(c, after, 0)
	id = b.finish(c)

	t.Log("a resize")
	for _, name := range b.names {
		b.must(b.qmp("block_resize", object{"node-name": "drive-" + name, "size": 2 * diskSize}))
		if size, err := b.p.Size(t.Context(), name); size != 2*diskSize {
			t.Fatalf("Size(%s) = %d, %v", name, size, err)
		}
	}
	b.wantUnchanged(id, false)
	id = b.finish(b.wantChanges(b.cut(id), true, redoubt.Extent{Off: diskSize, Len: diskSize}))

	t.Log("a migration")
	b.write(first, 4)
	source, address := b, "unix:"+b.root+"/migration"
	b = b.otherNode()
	b.start("-incoming", "defer")
	withBitmaps := object{"capabilities": []object{{"capability": "dirty-bitmaps", "state": true}}}
	b.must(errors.Join(source.qmp("migrate-set-capabilities", withBitmaps), b.qmp("migrate-set-capabilities", withBitmaps)))
	b.must(errors.Join(b.qmp("migrate-incoming", object{"uri": address}), source.qmp("migrate", object{"uri": address})))
	b.until("the migration", func() error {
		var migration struct{ Status string }
		b.monitor(func(m *proxmox.Monitor) error { return m.QMP("query-migrate", nil, &migration) })
		if d, err := b.p.conn.Inspect(t.Context(), testVMID); err != nil || d.Starting || migration.Status != "completed" {
			return fmt.Errorf("it is %q: %v", migration.Status, err)
		}
		return nil
	})
	source.kill()
	b.must(errors.Join(b.qmp("cont", object{}), b.qmp("stop", object{})))
	b.write(last, 5)
	c = b.wantChanges(b.cut(id), true, first, last)
	b.wantData(c, first, 4)
	id = b.finish(c)

	t.Log("a start, with bitmaps as a saved state would bring them back")
	b.quit()
	b.start()
	for _, name := range b.names {
		b.must(b.qmp("block-dirty-bitmap-add", object{"node": "drive-" + name, "name": fmt.Sprint(bitmapStem(parseCutID(id).Bitmap), "1-", 2*diskSize)}))
	}
	b.wantUnchanged(id, false)
	id = b.finish(b.wantChanges(b.cut(id), false))
	b.wantUnchanged(id, true)

	b.must(b.p.Forget(t.Context()))
	b.wantUnchanged(id, false)
}

// A writer fills the disks in turn, while other writes are in flight. Each cut must show a prefix of
// its writes, and the changes must lead from one view to the next.
func TestProxmoxCutsAreExact(t *testing.T) {
	b := newPVEBed(t)
	b.start()
	const slots = 64
	apply := func(i int) (key string, off int, fill byte) {
		return b.names[i%3], i / 3 % slots * 4096, byte(1 + i/3/slots%255)
	}
	var stop atomic.Bool
	var done atomic.Int64
	var writer errgroup.Group
	defer stop.Store(true)
	writer.Go(func() (err error) {
		for i := 0; err == nil && !stop.Load(); i++ {
			key, off, fill := apply(i)
			err = errors.Join(b.ioAt(key, fmt.Sprintf("write -P %d %d 4k", fill, off)),
				b.ioAt(b.names[i%2], fmt.Sprintf("aio_write -q -P %d %d 4k", byte(i), 1<<20+rand.N(diskSize-1<<20)&^4095)))
			done.Add(1)
			time.Sleep(time.Millisecond)
		}
		return err
	})
	id, copies, model, applied := "", map[string][]byte{}, map[string][]byte{}, 0
	for _, name := range b.names {
		model[name] = make([]byte, slots*4096)
	}
	matches := func() bool {
		for name, want := range model {
			if !bytes.HasPrefix(copies[name], want) {
				return false
			}
		}
		return true
	}
	for range *loadedCuts {
		least := int(done.Load())
		c := b.cut(id)
		most := int(done.Load()) + 1
		for _, name := range b.names {
			view := c.Disk(name)
			whole := make([]byte, view.Size())
			b.must(view.ReadAt(whole, 0))
			_, err := view.Changed(func(e redoubt.Extent) { copy(copies[name][e.Off:], whole[e.Off:e.End()]) })
			if b.must(err); id != "" && !bytes.Equal(copies[name], whole) {
				t.Fatalf("a change of %s was not reported", name)
			}
			copies[name] = whole
		}
		for ; applied < least || !matches(); applied++ {
			if applied >= most {
				t.Fatalf("the cut is not the state after any of the writes %d to %d", least, most)
			}
			key, off, fill := apply(applied)
			copy(model[key][off:], bytes.Repeat([]byte{fill}, 4096))
		}
		id = b.finish(c)
	}
	stop.Store(true)
	b.must(writer.Wait())
	b.wantRestored()
	t.Log(applied, "writes")
}

func TestProxmoxCutsOfAStoppedVM(t *testing.T) {
	b := newPVEBed(t)
	if size, err := b.p.Size(t.Context(), "efidisk0"); size != efiSize {
		t.Fatalf("Size = %d, %v", size, err)
	}
	id := b.finish(b.wantChanges(b.cut(""), false))
	b.wantUnchanged(id, true)

	t.Log("a start makes the cut yield")
	c := b.wantChanges(b.cut(id), true)
	lock := b.lock()
	<-c.Yield()
	b.finish(c)
	if err := b.refusal(t.Context(), id); !errors.Is(err, capture.ErrBusy) {
		t.Fatal("with the lock held:", err)
	}
	b.unlock(lock)

	t.Log("a rollback that the storage does not record")
	b.configure("parent: monday")
	b.wantUnchanged(id, false)

	t.Log("only a fenced VM is written")
	for _, lock := range []string{"", "lock: create"} {
		b.configure(lock)
		if _, err := b.p.Open(t.Context(), b.names); !errors.Is(err, redoubt.ErrState) {
			t.Fatalf("Open with %q: %v", lock, err)
		}
	}
	b.configure("lock: create\ntags: redoubt-fenced")
	disks, err := b.p.Open(t.Context(), b.names)
	b.must(err)
	for _, name := range b.names {
		b.must(errors.Join(disks.Disk(name).WriteAt(bytes.Repeat([]byte{7}, 4096), 0), disks.Disk(name).Sync()))
	}
	b.must(disks.Close())
	b.start()
	c = b.wantChanges(b.cut(id), false)
	b.wantData(c, block(0), 7)
	b.finish(c)
}

func TestProxmoxCutsGiveWay(t *testing.T) {
	b := newPVEBed(t)
	b.start()
	id := b.finish(b.cut(""))
	b.write(block(0), 1)
	wantPause := func(why string) {
		t.Helper()
		if err := b.refusal(t.Context(), id); !errors.Is(err, capture.ErrBusy) || !errors.Is(err, capture.ErrOtherJob) || !strings.Contains(err.Error(), why) {
			t.Fatalf("Cut returned %v, want a pause because of %q", err, why)
		}
	}
	b.configure("lock: backup")
	wantPause("backup")
	b.configure("")

	lock := b.lock()
	wantPause("holds its lock")
	b.unlock(lock)

	b.must(b.qmp("blockdev-create", object{"job-id": "job", "options": object{"driver": "file", "filename": b.images + "/new", "size": 0}}))
	wantPause("block job")
	b.until("the job", func() error { return b.qmp("job-dismiss", object{"id": "job"}) })

	b.must(b.startServer())
	wantPause("NBD server")
	b.must(b.qmp("nbd-server-stop", object{})) // fails if the cut has stopped it
	b.wantRestored()

	wantEnded := func(c capture.Cut) {
		t.Helper()
		<-c.Yield()
		if err := c.Disk("scsi0").ReadAt(make([]byte, 512), 0); !errors.Is(err, redoubt.ErrUnavailable) {
			t.Fatal("a read after the end of the cut returned", err)
		}
		b.finish(c)
	}
	t.Log("a program that waits for the lock finds nothing of a cut that the daemon keeps open")
	c := b.cut(id)
	lock = b.lock()
	b.wantRestored()
	b.unlock(lock)
	wantEnded(c)

	t.Log("a cut that the daemon keeps open ends by itself")
	patient := b.p.limit
	b.p.limit = time.Second
	c, err := b.p.Cut(t.Context(), id, b.names)
	if b.awaitEnded(); err == nil {
		wantEnded(c)
	} else if !errors.Is(err, capture.ErrBusy) { // a slow machine cannot open it in time
		t.Fatal(err)
	}
	b.p.limit = patient
	b.wantRestored()
	b.finish(b.wantChanges(b.cut(id), true, block(0)))
}

func TestProxmoxCutsRefuseUnknownGraphs(t *testing.T) {
	b := newPVEBed(t)
	b.start()
	wantRefused := func(name, why string) {
		t.Helper()
		b.original, b.names = b.graph(), []string{"scsi0", name}
		_, sizeErr := b.p.Size(t.Context(), name)
		for _, err := range []error{sizeErr, b.refusal(t.Context(), "")} {
			if err == nil || errors.Is(err, capture.ErrBusy) || !strings.Contains(err.Error(), why) || redoubt.Hint(err) == "" {
				t.Fatalf("got %v with the hint %q, want %q", err, redoubt.Hint(err), why)
			}
		}
		b.wantRestored()
	}
	b.configure("scsi2: " + b.images + "/base")
	wantRefused("scsi2", "machine version")
	b.must(b.qmp("blockdev-add", object{"driver": "null-co", "node-name": "drive-scsi2"}))
	wantRefused("scsi2", "null-co")
	b.must(b.qmp("blockdev-add", object{"driver": "copy-on-read", "node-name": "foreign", "file": "f-virtio1"}))
	b.must(b.qmp("blockdev-reopen", object{"options": []object{(&node{Name: "drive-virtio1", DetectZeroes: "off"}).reopenOptions("foreign")}}))
	wantRefused("virtio1", "copy-on-read")

	for config, why := range map[string]string{"template: 1": "template", "machine: pc-q35-9.2+pve1": "machine version"} {
		b.configure(config)
		if err := b.p.CheckSupported(t.Context()); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("CheckSupported with %s: %v", config, err)
		}
	}
	b.must(os.WriteFile(b.images+"/pveversion", []byte("#!/bin/sh\necho pve-manager/10.0.1/0\n"), 0o700))
	b.p, b.names = proxmoxAt(b.root), proxmoxDisks[:1]
	if err := b.refusal(t.Context(), ""); !strings.Contains(err.Error(), "10.0.1") {
		t.Error("with an unknown release:", err)
	}
}

func TestHasOldMachine(t *testing.T) {
	for text, want := range map[string]bool{
		"ostype: l26":                                      false,
		"machine: q35,viommu=intel":                        false,
		"machine: pc-q35-10.0+pve1":                        false,
		"machine: type=pc-i440fx-9.2":                      true,
		"ostype: win11":                                    true,
		"ostype: win11\nmachine: pc-q35-10.1":              false,
		"ostype: win10\nmeta: creation-qemu=9.2.0,ctime=1": true,
		"ostype: win10\nmeta: creation-qemu=10.0.2":        false,
	} {
		config, err := proxmox.ParseConfig(text)
		if got := hasOldMachine(config); err != nil || got != want {
			t.Errorf("%q: %t, %v", text, got, err)
		}
	}
}

// Only Proxmox's own QEMU has these two drivers.
func TestDriveWithProxmoxFilters(t *testing.T) {
	for driver, want := range map[string]error{"zeroinit": nil, "alloc-track": capture.ErrBusy} {
		g := graph{{Name: "drive-scsi0", Driver: "throttle", Children: []child{{"file", "z"}}}, {Name: "z", Driver: driver, Children: []child{{"file", "f"}}}, {Name: "f", Driver: "raw"}}
		if _, err := g.drive(testVMID, "scsi0"); !errors.Is(err, want) {
			t.Errorf("%s: %v", driver, err)
		}
	}
}
