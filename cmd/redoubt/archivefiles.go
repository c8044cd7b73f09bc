package main

import (
	"context"
	"net"
	"net/http"
	"sync"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/internal/daemon/service"
)

// archiveFilesCommand runs the subcommands of "files" against a server in this process, which reads
// the archived point as a node reads its own.
func archiveFilesCommand(a *app) *cobra.Command {
	c := parent("files", "list and restore files and directories from an archived point, without a site")
	c.Long = `PATH starts with a volume: a disk, as in /data/orders.db, or a partition, as in /system:1/etc/fstab.
ext2, ext3 and ext4 are built in. XFS, Btrfs, NTFS, FAT and LVM need root, and libguestfs on this computer.`
	var at string
	for _, child := range []*cobra.Command{filesListCommand(a, &at), filesGetCommand(a, &at)} {
		b, run := &bucketCommand{app: a}, child.RunE
		child.Example = ""
		b.atFlag(child.Flags())
		c.AddCommand(b.define(child, func(c *cobra.Command, args []string) error {
			p, err := b.choose(c.Context(), args[0])
			if err != nil {
				return err
			}
			handler, stop := service.NewArchivedFiles(service.ArchivedPoint{Time: p.Time,
				Open: func(ctx context.Context) service.PointDisks { return p.Archive.Open(ctx, p.Point) }}, a.errorLogger())
			defer stop()
			l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
			server := &http.Server{Handler: handler}
			go func() { _ = server.Serve(l) }()   // it ends only with Close
			defer func() { _ = server.Close() }() // closing pipes cannot fail
			a.socket, a.dialer = "archive", l.dial
			err = run(c, args)
			a.asked = false // no daemon continues after an interruption
			return err
		}))
	}
	return c
}

// A pipeListener accepts connections from its own process.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *pipeListener) dial(context.Context, string) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l.conns <- server:
		return client, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (*pipeListener) Addr() net.Addr { return &net.UnixAddr{Net: "pipe"} }
