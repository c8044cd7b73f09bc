package main

import (
	"context"
	"fmt"
	"slices"
)

// rival is a way to serve a disk.
type rival struct {
	name  string
	start func(ctx context.Context, j job) (*target, error)
}

// target is a served disk: fio's engine lines and how to end it.
type target struct {
	engine     []string
	env        []string // for fio
	loop       bool     // a block device of the kernel
	stop       func() error
	socket     string                                      // of a rival NBD server
	replicated *protected                                  // nil: not replicated
	crash      func(ctx context.Context) (*restart, error) // nil: not redoubt
}

// skipError says that a rival cannot run here.
type skipError struct{ why string }

func (e *skipError) Error() string { return "skipped: " + e.why }

const (
	product      = "redoubt"
	nbdkit       = "nbdkit-file"
	loopDirect   = "loop-direct"
	loopBuffered = "loop-buffered"
	replicated   = "redoubt-replicated"
	hostless     = "redoubt-without-host" // after a failover, without reverse replication
	ceiling      = "nbdkit-null"
)

// variantMark separates a rival's name from that of one of its variants. Rows show the fastest variant.
const variantMark = "/"

// subject is the rival that the others are compared with.
func (o options) subject() string {
	if o.replicate {
		return replicated
	}
	return product
}

// rivalsOf returns those that the flags ask for. The subject always takes part.
func rivalsOf(o options) []rival {
	server := func(argv serverArgs) func(context.Context, job) (*target, error) {
		return func(ctx context.Context, j job) (*target, error) { return startServer(ctx, o, j, argv) }
	}
	loop := func(direct bool) func(context.Context, job) (*target, error) {
		return func(ctx context.Context, j job) (*target, error) { return startLoop(ctx, o, j, direct) }
	}
	all := []rival{
		{product, func(ctx context.Context, j job) (*target, error) { return startRedoubt(ctx, o, j, false) }},
		{loopBuffered, loop(false)},
		{loopDirect, loop(true)},
		{nbdkit, server(nbdkitFile)},
		{"qemu-nbd", server(qemuNBD)},
		{"nbd-server", server(nbdServer)},
		{ceiling, server(nbdkitNull)},
	}
	if o.replicate {
		all = append([]rival{{replicated, func(ctx context.Context, j job) (*target, error) { return startRedoubt(ctx, o, j, true) }}}, all...)
	}
	var out []rival
	for _, r := range all {
		if r.name == o.subject() || o.rivals.MatchString(r.name) {
			out = append(out, r)
		}
	}
	return out
}

func rivalsNamed(o options, names ...string) []rival {
	return slices.DeleteFunc(rivalsOf(o), func(r rival) bool { return !slices.Contains(names, r.name) })
}

func nbdEngine(sock, export string) []string {
	return []string{"ioengine=nbd", fmt.Sprintf("uri=nbd+unix:///%s?socket=%s", export, sock)}
}
