package libvirt

import (
	"context"
	"encoding/xml"
	"os"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"
)

// watchLimit replaces the deadline of an ordinary call for a watch, which lasts as long as libvirt runs.
const watchLimit = 10 * 365 * 24 * time.Hour

// Watch is a connection on which libvirt reports the block commits of one domain.
type Watch struct {
	conn   *Conn
	l      *golibvirt.Libvirt
	id     golibvirt.UUID
	events <-chan any
}

// Watch subscribes to the block jobs of a domain, and calls f. The subscription has no gaps until
// a method of the Watch returns an error.
func (c *Conn) Watch(ctx context.Context, id uuid.UUID, f func(*Watch) error) error {
	ctx, cancel := context.WithTimeout(ctx, watchLimit)
	defer cancel()
	return c.call(ctx, "watch the block jobs of VM", id.String(), func(l *golibvirt.Libvirt) error {
		subscription, unsubscribe := context.WithCancel(ctx)
		defer unsubscribe()
		// The client library cannot decode DomainEventIDBlockJob2. The older event is sent only
		// for a disk whose top layer is local, as an overlay is when its commit becomes ready.
		events, err := l.SubscribeEvents(subscription, golibvirt.DomainEventIDBlockJob, nil)
		if err != nil {
			return err
		}
		err = f(&Watch{c, l, golibvirt.UUID(id), events})
		unsubscribe()
		for range events { // the library blocks until its last event is received
		}
		return err
	})
}

// Wait returns true as soon as a block commit of the domain has become ready or has ended, and
// false after d.
func (w *Watch) Wait(d time.Duration) (committed bool, _ error) {
	timeout := time.After(d)
	for {
		select {
		case <-timeout:
			return false, nil
		case event, open := <-w.events:
			if !open {
				return false, golibvirt.ErrInterrupted
			}
			if e, ok := event.(*golibvirt.DomainEventCallbackBlockJobMsg); ok && e.Msg.Dom.UUID == w.id {
				switch golibvirt.DomainBlockJobType(e.Msg.Type) {
				case golibvirt.DomainBlockJobTypeCommit, golibvirt.DomainBlockJobTypeActiveCommit:
					return true, nil
				}
			}
		}
	}
}

// Storage is the disks of a domain at one moment.
type Storage struct {
	Run   int32                   // as in Domain
	Disks []libvirtxml.DomainDisk // those that it runs with, or would start with if it is off
	// Layers counts the images that libvirt has opened in this run, including those that it has
	// closed again. Every snapshot raises it. It is 0 if it is not known.
	Layers uint64
}

// Storage returns the domain's disks.
func (w *Watch) Storage() (Storage, error) {
	d, err := w.l.DomainLookupByUUID(w.id)
	if err != nil {
		return Storage{}, err
	}
	disks, err := (&Session{w.conn, w.l, d}).Disks()
	return Storage{Run: d.ID, Disks: disks, Layers: w.conn.layers(d.Name)}, err
}

// layers reads Storage.Layers from libvirt's status file of a running domain. The API does not
// have this counter, and the file is private to libvirt, so a failure is not an error.
func (c *Conn) layers(name string) uint64 {
	var status struct {
		NodeName struct {
			Index uint64 `xml:"index,attr"`
		} `xml:"nodename"`
	}
	text, err := os.ReadFile(c.statusPath(name))
	if err != nil || xml.Unmarshal(text, &status) != nil {
		return 0
	}
	return status.NodeName.Index
}
