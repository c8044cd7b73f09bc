// Command redoubt is the operator's client of redoubtd. It also sets up sites and hosts,
// and reads a daemon's files offline. docs/reference/commands.md lists its commands.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

func main() { os.Exit(run()) }

func run() int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	a := &app{out: os.Stdout, err: os.Stderr}
	root := newRoot(a)
	err := root.ExecuteContext(ctx)
	if wantsStatusCheck(root, os.Args[1:]) {
		err = a.asPluginState(err)
	}
	return a.finish(ctx, err)
}
