package libvirt

import (
	"context"
	"errors"

	golibvirt "github.com/digitalocean/go-libvirt"
)

// TryStart reports whether libvirt and QEMU can start a domain. The domain is transient, stays
// paused, and ends with the call, even if this process dies.
func (c *Conn) TryStart(ctx context.Context, xml string) (started bool, err error) {
	err = c.call(ctx, "start", "an empty VM", func(l *golibvirt.Libvirt) error {
		d, err := l.DomainCreateXML(xml, golibvirt.DomainStartPaused|golibvirt.DomainStartAutodestroy)
		if _, refused := errors.AsType[golibvirt.Error](err); refused {
			return nil
		} else if err != nil {
			return err
		}
		started = true
		return l.DomainDestroy(d)
	})
	return started, err
}
