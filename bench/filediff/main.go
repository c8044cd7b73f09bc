// Command filediff times "redoubt files diff" on an ext4 tree in which ten files have changed, with real
// daemons on loopback. It needs root, and prints a table over the number of files. Caches are warm.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt/bench/rig"
	"github.com/redoubt-dr/redoubt/demo/site"
)

const (
	group   = "g"
	changed = 10
)

var (
	bin    = flag.String("bin", "bin", "directory of redoubt and redoubtd")
	counts = flag.String("files", "10000,100000", "numbers of files")
	rounds = flag.Int("rounds", 5, "runs of each comparison")
)

func main() {
	flag.Parse()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run() (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if *bin, err = filepath.Abs(*bin); err != nil {
		return err
	}
	fmt.Println("| Files | Comparison | Seconds, median (range) |\n|--:|---|--:|")
	for count := range strings.SplitSeq(*counts, ",") {
		files, err := strconv.Atoi(count)
		if err != nil || files < changed || *rounds < 1 {
			return fmt.Errorf("at least %d files and one round are needed", changed)
		}
		if err := measure(ctx, files); err != nil {
			return err
		}
	}
	return nil
}

func tool(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}

func measure(ctx context.Context, files int) (err error) {
	dir, err := os.MkdirTemp("", "filediff")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	image, mount := filepath.Join(dir, "a"), filepath.Join(dir, "fs")
	if err := errors.Join(os.Mkdir(mount, 0o700), rig.SparseImage(image, int64(files+20_000)<<13), tool("mkfs.ext4", "-q", "-b4096", "-i4096", image)); err != nil {
		return err
	}
	s, err := site.New(ctx, site.Options{BinDir: *bin, Dir: dir, Group: group, Targets: 3, Data: 2, Parity: 1, Disks: []site.Disk{{Name: "a", Path: image}}})
	if err != nil {
		return err
	}
	defer s.Close()
	if err := errors.Join(rig.StartNodes(ctx, s), s.Source.Start()); err != nil {
		return err
	}
	if _, err := rig.AwaitReplicated(ctx, s); err != nil {
		return err
	}
	_, g, err := s.Status(ctx, s.Source)
	if err != nil {
		return err
	}
	device, err := site.AttachNBD(ctx, filepath.Join(dir, "nbd"), g.Disks[0].Socket, g.Disks[0].Export)
	if err != nil {
		return err
	}
	defer device.Close()
	if err := tool("mount", "-o", "noinit_itable", device.Path, mount); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, tool("umount", mount)) }()
	if err := save(ctx, s, mount, files, 1, "old"); err != nil {
		return err
	}
	if err := save(ctx, s, mount, files, files/changed, "new"); err != nil {
		return err
	}
	for _, c := range []struct {
		name  string
		node  *site.Node
		flags []string
	}{
		{"two points, on a node", s.Targets[0], []string{"--until=bookmark:new"}},
		{"two points, on the host", s.Source, []string{"--until=bookmark:new"}},
		{"a point and the live files", s.Source, nil},
		{"two points with `--content`, on a node", s.Targets[0], []string{"--until=bookmark:new", "--content"}},
	} {
		seconds, err := timeDiff(ctx, c.node, c.flags)
		if err != nil {
			return err
		}
		fmt.Printf("| %d | %s | %.2f (%.2f to %.2f) |\n", files, c.name, seconds[len(seconds)/2], seconds[0], seconds[len(seconds)-1])
	}
	return nil
}

// save writes one file out of each step, and sets a bookmark. The files have 1 KiB each, with 500 in a directory.
func save(ctx context.Context, s *site.Site, mount string, files, step int, bookmark string) error {
	for i := 0; i+step <= files; i += step {
		name := filepath.Join(mount, fmt.Sprint(i/500), fmt.Sprint(i))
		text := bookmark + "\n" + strings.Repeat(fmt.Sprintf("%09d\n", i), 102)
		if err := errors.Join(ctx.Err(), os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600)); err != nil {
			return err
		}
	}
	if err := errors.Join(tool("sync", "-f", mount), s.Call(ctx, s.Source, nil, "bookmark", group, bookmark)); err != nil {
		return err
	}
	_, err := rig.AwaitReplicated(ctx, s)
	return err
}

// timeDiff returns the sorted times of the rounds, and checks the result of each.
func timeDiff(ctx context.Context, n *site.Node, flags []string) (seconds []float64, err error) {
	for range *rounds {
		c := exec.CommandContext(ctx, filepath.Join(*bin, "redoubt"), append([]string{"--socket", n.AdminSocket(), "files", "diff", group, "/a", "--since=bookmark:old"}, flags...)...)
		began := time.Now()
		out, err := c.CombinedOutput()
		seconds = append(seconds, time.Since(began).Seconds())
		if c.ProcessState.ExitCode() != 1 || strings.Count(string(out), "\n-old\n+new\n") != changed {
			return nil, fmt.Errorf("unexpected result: %w\n%s", err, out)
		}
	}
	slices.Sort(seconds)
	return seconds, nil
}
