package storage

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/nbdclient"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// Disk is an open disk, as its guest would see it.
type Disk struct {
	*nbdclient.Client
	// opaque is set for a reader of RBD. To find holes, librbd takes the image's lock like a writer.
	opaque bool
	image  *os.File            // of a writer of a file or device
	user   *syscall.Credential // that opened image
	files  []watchedFile
	dirty  []redoubt.Extent // of the bitmap that serve was given
	close  func() error
}

// Sync makes all completed writes durable. It fails if the image has been replaced.
func (d *Disk) Sync() error {
	if err := d.Client.Sync(); err != nil || d.image == nil {
		return err
	}
	return as(d.user, func() error { return checkInPlace(d.image) })
}

// NextData is that of nbdclient.Client.
func (d *Disk) NextData(from uint64) (redoubt.Extent, bool) {
	if d.opaque && from < d.Size() {
		return redoubt.Extent{Off: from, Len: d.Size() - from}, true
	}
	return d.Client.NextData(from)
}

// Close returns once the disk's locks are released. It does not replace Sync.
func (d *Disk) Close() error { return d.close() }

// Open opens k, or returns ErrInUse. QEMU cannot start on a file or device that is open for
// writing. A disk that is open for reading stops nobody.
func (h *Host) Open(ctx context.Context, k libvirtxml.DomainDisk, writable bool) (*Disk, error) {
	d, err := h.open(ctx, k, writable)
	if err != nil {
		return nil, diskError("open disk", k, err)
	}
	return d, nil
}

func (h *Host) open(ctx context.Context, k libvirtxml.DomainDisk, writable bool) (*Disk, error) {
	top, err := h.resolve(ctx, k)
	if err != nil {
		return nil, err
	}
	if err := h.checkUnused(ctx, top); err != nil {
		return nil, err
	}
	return h.serve(ctx, k, top, writable, "")
}

// serve starts qemu-nbd for k, whose top layer is top, and connects to it. bitmap may be empty.
func (h *Host) serve(ctx context.Context, k libvirtxml.DomainDisk, top *layer, writable bool, bitmap string) (*Disk, error) {
	dir, err := os.MkdirTemp(h.runDir, "disk")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir) // qemu-nbd exits when its last connection ends
	socket := filepath.Join(dir, "nbd")
	t := newTool("qemu-nbd", "--socket", socket)
	t.user = h.userFor(ctx, top, writable)
	options := top.options(t.user, func(value []byte) string {
		id := fmt.Sprint("secret", len(t.inputs))
		t.args = append(t.args, "--object", "secret,format=base64,id="+id+",file="+t.input(base64.StdEncoding.AppendEncode(nil, value)))
		return id
	})
	if !writable {
		t.args, options["force-share"] = append(t.args, "--read-only"), true
	} else if k.Driver != nil && k.Driver.Discard == "unmap" { // other images keep their preallocation
		t.args = append(t.args, "--discard=unmap")
	}
	if bitmap != "" {
		t.args = append(t.args, "--shared=2", "--bitmap="+bitmap)
	}
	text, err := json.Marshal(options)
	if err != nil {
		return nil, err
	}
	t.args = append(t.args, "--cache=writeback", "json:"+string(text))

	var image *os.File // Close accepts nil
	var user *syscall.Credential
	if writable && top.path != "" {
		if user, err = h.try(ctx, func() (err error) { image, err = os.Open(top.path); return err }); err != nil {
			return nil, err
		}
	}
	life, terminate := context.WithCancel(context.Background())
	exited := make(chan error, 1)
	go func() {
		exited <- t.run(life, nil)
		terminate()
	}()
	client, err := connect(ctx, socket, life.Done())
	var dirty []redoubt.Extent
	if err == nil {
		if image != nil {
			err = excludeWriters(image)
		} else if bitmap != "" {
			err = client.Dirty(bitmap, func(e redoubt.Extent) { dirty = append(dirty, e) })
		}
		if err != nil {
			client.Close()
		}
	}
	if err != nil {
		image.Close()
		terminate()
		return nil, cmp.Or(<-exited, err)
	}
	address := libvirt.Address(k.Source)
	h.opened[address]++
	var files []watchedFile
	if writable {
		files = h.watchFiles(ctx, top, <-t.started)
	}
	return &Disk{client, !writable && top.usesRBD(), image, user, files, dirty, sync.OnceValue(func() error {
		h.opened[address]--
		defer image.Close()
		client.Close()
		defer time.AfterFunc(toolTimeout, terminate).Stop()
		return <-exited
	})}, nil
}

// connect waits until qemu-nbd serves its socket.
func connect(ctx context.Context, socket string, exited <-chan struct{}) (*nbdclient.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, toolTimeout)
	defer cancel()
	for {
		client, err := nbdclient.Dial(ctx, nbdclient.Options{Socket: socket})
		if err == nil {
			return client, nil
		}
		select {
		case <-exited:
			return nil, err
		case <-ctx.Done():
			return nil, errors.Join(err, ctx.Err())
		case <-time.After(10 * time.Millisecond):
		}
	}
}
