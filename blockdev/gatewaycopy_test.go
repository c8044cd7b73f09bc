package blockdev

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// isolatedDisk is a disk on node a whose replies wait while it has no lease.
type isolatedDisk struct {
	*movingDisk
	leased atomic.Bool
}

// newIsolatedDisk writes "data" to the disk, and then lets the lease expire. The test's process has
// said goodbye, so the gateway does not remember it.
func newIsolatedDisk(t *testing.T) *isolatedDisk {
	d := &isolatedDisk{movingDisk: newMovingDisk(t)}
	d.options.BeforeReply = func(ctx context.Context) error {
		for !d.leased.Load() && uptime.Sleep(ctx, time.Millisecond) == nil {
		}
		return ctx.Err()
	}
	d.pause()
	d.closeServer()
	d.open("a", []byte("data"))
	t.Cleanup(func() { d.leased.Store(true) })
	return d
}

func (d *isolatedDisk) offer(after time.Duration) (withdraw func()) {
	return d.nodes["a"].OfferCopy(CopyOffer{Server: d.route.Server, From: time.Now().Add(after), Unchanged: func() bool { return !d.leased.Load() }})
}

func (c *client) readOnly() bool { return c.flags&flagReadOnly != 0 }

func TestCopyIsReadOnlyAndEndsWithTheIsolation(t *testing.T) {
	d := newIsolatedDisk(t)
	defer d.offer(0)()
	c := d.client("a")
	if _, got := c.do(0, cmdRead, 0, 4, nil); string(got) != "data" || !c.readOnly() {
		t.Fatalf("the copy has %q, and the flags %#x", got, c.flags)
	}
	c.send(header(0, cmdWrite, 1, 0, 4), []byte("over"))
	if _, errno, _ := c.answer(0); errno != errPerm {
		t.Errorf("a write to the copy: error %d", errno)
	}
	if _, _, err := (&AttachOptions{Socket: d.nodes["a"].sock, Export: "d1"}).connect(t.Context()); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Errorf("attaching the copy: %v", err)
	}
	d.leased.Store(true)
	c.send(header(0, cmdRead, 2, 0, 4))
	if !c.ended() {
		t.Error("the copy got a reply although other clients can write again")
	}
	if _, err := d.nodes["a"].try(t, "d1"); err == nil {
		t.Error("the copy's process got the disk, although it may have cached the copy")
	}
}

func TestGuestsGetNoCopy(t *testing.T) {
	for name, export := range map[string]string{"reconnects": "d1", "names its generation": "d1@one", "reconnects to any generation": "d1@"} {
		t.Run(name, func(t *testing.T) {
			d := newIsolatedDisk(t)
			if export != "d1@one" {
				d.check(d.nodes["a"].client(t, export).nc.Close())
			}
			defer d.offer(0)()
			c := d.nodes["a"].client(t, export)
			if c.readOnly() {
				t.Fatal("the guest got the copy")
			}
			d.leased.Store(true)
			c.do(0, cmdWrite, 0, 4, []byte("over"))
		})
	}
}

func TestNewClientOutlastsAShortIsolation(t *testing.T) {
	d := newIsolatedDisk(t)
	withdraw := d.offer(time.Hour)
	time.AfterFunc(50*time.Millisecond, withdraw)
	c := d.nodes["a"].client(t, "d1")
	d.leased.Store(true)
	if c.do(0, cmdWrite, 0, 4, []byte("over")); c.readOnly() {
		t.Error("the client got the copy")
	}
}

func TestCopyDoesNotWaitForUnreachableData(t *testing.T) {
	d := &isolatedDisk{movingDisk: newMovingDisk(t)}
	r := newRig(t, GroupOptions{AwaitUnreachable: true}, nil, movingSize)
	makeFar(t, r).failWith(errTestUnreachable)
	server := NewServer(ServerOptions{})
	d.check(server.Add(Export{Name: "d1", Volume: r.g.Volumes()[0], Era: d.era}))
	defer r.close(t)
	defer server.Close()
	defer d.nodes["a"].OfferCopy(CopyOffer{Server: server, Unchanged: func() bool { return true }})()
	c := d.client("a")
	c.send(header(0, cmdRead, 1, farFrom, 4096))
	if _, errno, _ := c.answer(4096); errno != errIO {
		t.Errorf("reading unreachable data: error %d", errno)
	}
	c.send(header(0, cmdRead, 2, 0, 4096))
	c.expectSevens(4096)
}
