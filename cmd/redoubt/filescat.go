package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func filesCatCommand(a *app) *cobra.Command {
	g := &fileCopy{app: a, to: "-"}
	var at string
	c := &cobra.Command{
		Use: "cat GROUP PATH", Short: "print a file from a recovery point", Args: args("GROUP", "PATH"),
		Long:              "A pipe or a file gets the exact content. On a terminal, control characters are shown as escapes such as \\x1b.",
		Example:           "  redoubt files cat shop /system:2/etc/fstab --at yesterday",
		ValidArgsFunction: a.completeFiles,
		RunE:              a.runE(func(c *cobra.Command, args []string) error { return g.get(c, args, at) }),
	}
	atFlag(c.Flags(), &at)
	branchFlag(c, new(string))
	return c
}

// cat has no time limit, because a pager may stop reading for as long as its user likes.
func (g *fileCopy) cat(ctx context.Context) error {
	s := &contentPrinter{w: g.content()}
	if err := g.client.CopyFile(ctx, &adminv1.ReadFileRequest{Group: g.group, Point: g.found.Point, Path: []byte(g.path)}, 0, s); err != nil {
		return err
	}
	return s.fill(s.size)
}

// contentPrinter is an admin.PointSink that writes a file to a stream, with zeros for its holes.
type contentPrinter struct {
	w             io.Writer
	written, size uint64
}

func (s *contentPrinter) Begin(h *adminv1.PointHeader) error {
	s.size = h.GetSize()
	return nil
}

func (s *contentPrinter) Data(off uint64, b []byte) error {
	if err := s.fill(off); err != nil {
		return err
	}
	return s.write(b)
}

// fill writes zeros up to an offset.
func (s *contentPrinter) fill(end uint64) (err error) {
	for zeros := make([]byte, min(end-s.written, 64<<10)); s.written < end && err == nil; {
		err = s.write(zeros[:min(end-s.written, uint64(len(zeros)))])
	}
	return err
}

func (s *contentPrinter) write(b []byte) error {
	s.written += uint64(len(b))
	_, err := s.w.Write(b)
	return err
}
