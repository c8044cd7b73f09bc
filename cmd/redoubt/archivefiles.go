package main

import (
	"context"
	"os"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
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
		b.retryFlag(child.Flags())
		c.AddCommand(b.define(child, func(c *cobra.Command, args []string) error {
			p, err := b.choose(c.Context(), args[0])
			if err != nil {
				return err
			}
			server, stop := service.NewArchivedFiles(service.ArchivedPoint{Time: p.Time,
				Open: func(ctx context.Context) service.PointDisks { return p.Archive.Open(ctx, p.Point) }}, a.errorLogger())
			defer stop()
			a.inProcess = server
			c.SetContext(admin.WithPeer(c.Context(), admin.Peer{Local: true, UID: os.Getuid(), PID: os.Getpid()}))
			err = run(c, args)
			a.asked = false // no daemon continues after an interruption
			return err
		}))
	}
	return c
}
