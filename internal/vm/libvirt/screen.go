package libvirt

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket"
	"github.com/digitalocean/go-libvirt/socket/dialers"
)

// Screen returns a picture of a domain's first screen, as PNG or PPM.
func (c *Conn) Screen(ctx context.Context, name string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	conn, err := c.dial(ctx)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	in := &download{Conn: conn, whole: make(chan []byte, 1), broken: cancel}
	l := golibvirt.NewWithDialer(dialers.NewAlreadyConnected(in))
	if err := l.Connect(); err != nil {
		return nil, err
	}
	defer l.Disconnect()
	d, err := l.DomainLookupByName(name)
	if err == nil {
		_, err = l.DomainScreenshot(d, nil, 0, 0)
	}
	if err != nil {
		return nil, err
	}
	select {
	case picture := <-in.whole:
		return picture, nil
	case <-ctx.Done():
		return nil, io.ErrUnexpectedEOF
	}
}

// download takes the packets of a stream out of a connection. libvirt may send them before
// the reply that announces them, and go-libvirt then loses them or hangs.
type download struct {
	net.Conn
	rest, stream bytes.Buffer
	whole        chan []byte // has room for one
	broken       func()
}

func (d *download) Read(p []byte) (int, error) {
	for d.rest.Len() == 0 {
		if err := d.next(); err != nil {
			d.broken()
			return 0, err
		}
	}
	return d.rest.Read(p)
}

func (d *download) next() error {
	var h struct {
		Length uint32
		socket.Header
	}
	if err := binary.Read(io.TeeReader(d.Conn, &d.rest), binary.BigEndian, &h); err != nil {
		return err
	}
	n, to := int64(h.Length)-int64(d.rest.Len()), &d.rest
	if h.Type == socket.Stream {
		d.rest.Reset()
		if to = &d.stream; h.Status == socket.StatusError {
			return io.ErrUnexpectedEOF
		} else if n == 0 && len(d.whole) == 0 {
			d.whole <- to.Bytes()
		}
	}
	_, err := io.CopyN(to, d.Conn, n)
	return err
}
