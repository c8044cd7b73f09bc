package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt/systest/lan"
)

// maxHosts leaves room in the network for the targets and the relay.
const maxHosts = lan.MaxHosts - targets - 1

type options struct {
	bin, dir   string
	hosts      int
	duration   time.Duration
	backlogMiB int
	rounds     int
}

func main() {
	o, err := parse(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err == nil {
		err = run(o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func parse(args []string) (o options, err error) {
	fs := flag.NewFlagSet("relay", flag.ContinueOnError)
	fs.StringVar(&o.bin, "bin", "bin", "directory that contains redoubt and redoubtd")
	fs.StringVar(&o.dir, "dir", "", "directory for disks and nodes (default: the temporary directory)")
	fs.IntVar(&o.hosts, "hosts", 20, "protected hosts in the lag measurement")
	fs.DurationVar(&o.duration, "duration", 30*time.Second, "how long to sample the lag; half as long during the catch-up")
	fs.IntVar(&o.backlogMiB, "backlog-mib", 64, "backlog of the host that catches up, in MiB")
	fs.IntVar(&o.rounds, "rounds", 9, "planned failovers on each replication path")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	switch {
	case fs.NArg() > 0:
		return o, fmt.Errorf("unexpected arguments %q", fs.Args())
	case o.hosts < 2 || o.hosts > maxHosts:
		return o, fmt.Errorf("-hosts must be between 2 and %d", maxHosts)
	case o.duration < time.Second:
		return o, errors.New("-duration must be at least 1s")
	case o.backlogMiB < 1 || o.rounds < 1:
		return o, errors.New("-backlog-mib and -rounds must be at least 1")
	}
	o.bin, err = filepath.Abs(o.bin)
	return o, err
}

func run(o options) error {
	if err := lan.Can(); err != nil {
		return fmt.Errorf("cannot create network namespaces: %w", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	for _, path := range []replicationPath{direct, relayed} {
		steady, catchUp, err := measureLag(ctx, o, path)
		if err != nil {
			return fmt.Errorf("measure lag (%s): %w", path, err)
		}
		fmt.Printf("%s: lag, median (maximum): %s\n", path, medianAndMax(steady))
		fmt.Printf("%s: lag of the others, while one host catches up %d MiB: %s\n", path, o.backlogMiB, medianAndMax(catchUp))
	}
	downtimes, err := measureDowntime(ctx, o)
	if err != nil {
		return fmt.Errorf("measure write downtime: %w", err)
	}
	var added []time.Duration
	for round := range o.rounds {
		added = append(added, downtimes[relayed][round]-downtimes[direct][round])
	}
	fmt.Printf("write downtime, median (maximum): direct %s, relay %s; it grows by %s, at least by %d ms\n",
		medianAndMax(downtimes[direct]), medianAndMax(downtimes[relayed]), medianAndMax(added), slices.Min(added).Milliseconds())
	return nil
}

// medianAndMax formats samples, which must not be empty.
func medianAndMax(samples []time.Duration) string {
	sorted := slices.Sorted(slices.Values(samples))
	return fmt.Sprintf("%d (%d) ms", sorted[len(sorted)/2].Milliseconds(), sorted[len(sorted)-1].Milliseconds())
}
