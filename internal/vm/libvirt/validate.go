package libvirt

import (
	"context"
	"errors"

	golibvirt "github.com/digitalocean/go-libvirt"
)

// Verdict is libvirt's opinion of a domain that it was shown.
type Verdict struct {
	Refusal string // libvirt's error message; empty if it accepts the domain
	Command string // the command line of QEMU, if it does
}

// Validate has libvirt parse a domain and build its QEMU command line, without defining or
// starting it. The domain should have no interfaces: libvirt would create tap devices for them.
func (c *Conn) Validate(ctx context.Context, xml string) (v Verdict, err error) {
	err = c.call(ctx, "validate", "the VM's definition", func(l *golibvirt.Libvirt) (err error) {
		v.Command, err = l.ConnectDomainXMLToNative("qemu-argv", xml, 0)
		if refusal, ok := errors.AsType[golibvirt.Error](err); ok {
			v.Refusal, err = refusal.Error(), nil
		}
		return err
	})
	return v, err
}
