package main

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/redoubt-dr/redoubt/bench/rig"
	"github.com/redoubt-dr/redoubt/demo/site"
)

//go:embed ceph.sh
var cephScript string

// The RBD images, each of which is a rival.
const (
	cephJournal = "ceph-journal" // two copies, and the journal that mirroring needs
	cephCopies  = "ceph-copies"  // two copies
	cephErasure = "ceph-erasure" // 2+1 shards
)

// cephCluster is a running ceph.sh.
type cephCluster struct {
	dir    string
	script *exec.Cmd
	input  io.Closer
	pids   []int
}

// cephRivals starts a cluster with these images of random data. It returns a rival for each way to
// attach each image. With o.cold, each of them starts with empty caches. If Ceph is not installed,
// the report says so, and there are no rivals.
func (r *results) cephRivals(ctx context.Context, o options, images ...string) (rivals []rival, stop func(), _ error) {
	for _, program := range []string{"ceph-mon", "ceph-osd", "rbd", "qemu-nbd"} {
		if _, err := exec.LookPath(program); err != nil {
			r.skip("Ceph", program+" is not installed (scripts/deps.sh)")
			return nil, func() {}, nil
		}
	}
	c, err := startCeph(ctx, o)
	if err != nil {
		return nil, nil, err
	}
	for _, image := range images {
		if err := c.createImage(ctx, o, image); err != nil {
			c.stop()
			return nil, nil, err
		}
		rivals = append(rivals, c.direct(image, "writearound"), c.direct(image, "writeback"), c.throughNBD(o, image))
	}
	if o.cold {
		for i, v := range rivals {
			rivals[i] = c.cold(v)
		}
	}
	r.Conditions += " The rival is " + says(ctx, "dpkg-query", "--show", "--showformat", "Ceph ${Version}", "ceph-osd") + ", with its best way to attach each image."
	return rivals, c.stop, nil
}

func startCeph(ctx context.Context, o options) (*cephCluster, error) {
	c := &cephCluster{dir: filepath.Join(o.dir, "ceph")}
	c.script = exec.Command("bash", "-c", cephScript, "ceph", c.dir, site.NewLoopback(), fmt.Sprint(4<<30+4*o.size))
	c.script.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	input, inErr := c.script.StdinPipe()
	output, outErr := c.script.StdoutPipe()
	if err := errors.Join(inErr, outErr, os.Mkdir(c.dir, 0o700)); err != nil {
		return nil, err
	}
	if err := c.script.Start(); err != nil {
		return nil, err
	}
	c.input = input
	defer context.AfterFunc(ctx, c.kill)()
	line, err := bufio.NewReader(output).ReadString('\n')
	if err != nil {
		c.stop()
		return nil, fmt.Errorf("ceph did not start:\n%s", says(ctx, "tail", filepath.Join(c.dir, "log")))
	}
	for word := range strings.FieldsSeq(line) {
		pid, _ := strconv.Atoi(word) // The shell has printed it.
		c.pids = append(c.pids, pid)
	}
	return c, nil
}

func (c *cephCluster) kill() { _ = syscall.Kill(-c.script.Process.Pid, syscall.SIGKILL) } // It may have ended.

func (c *cephCluster) stop() {
	c.input.Close()
	_ = c.script.Wait() // It kills its daemons, and its status says nothing.
}

func (c *cephCluster) config() string { return filepath.Join(c.dir, "ceph.conf") }

// createImage writes every block, because the first write to an object costs Ceph more than later ones.
func (c *cephCluster) createImage(ctx context.Context, o options, name string) error {
	ctx, cancel := context.WithTimeout(ctx, rig.Timeout)
	defer cancel()
	rbd := func(args ...string) error {
		return command(ctx, c.dir, append([]string{"rbd", "--conf", c.config()}, args...)...)
	}
	if err := makeMasters(o, []job{{disk: diskFull}}); err != nil {
		return err
	}
	args := []string{"import", "--no-progress", o.master(diskFull), name}
	if name == cephErasure {
		args = append(args, "--data-pool", "ec")
	}
	if err := rbd(args...); err != nil || name != cephJournal {
		return err
	}
	return rbd("feature", "enable", name, "journaling")
}

// direct attaches an image with fio's engine for librbd.
func (c *cephCluster) direct(image, cachePolicy string) rival {
	return rival{image + variantMark + "librbd, " + cachePolicy, func(context.Context, job) (*target, error) {
		syscall.Sync()
		return &target{engine: []string{"ioengine=rbd", "pool=rbd", "rbdname=" + image}, stop: c.settle,
			env: []string{"CEPH_CONF=" + c.config(), "CEPH_ARGS=--rbd-cache-policy=" + cachePolicy}}, nil
	}}
}

// throughNBD attaches an image with qemu-nbd. rbd-nbd serves only the kernel's client.
func (c *cephCluster) throughNBD(o options, image string) rival {
	return rival{image + variantMark + "NBD", func(ctx context.Context, _ job) (*target, error) {
		t, err := startServer(ctx, o, job{disk: diskSparse}, func(dir, sock, _ string) ([]string, error) {
			return qemuNBD(dir, sock, "rbd:rbd/"+image+":conf="+c.config())
		})
		if err != nil {
			return nil, err
		}
		stop := t.stop
		t.stop = func() error { return errors.Join(stop(), c.settle()) }
		return t, nil
	}}
}

// cold makes a rival drop the cluster's caches before each measurement.
func (c *cephCluster) cold(v rival) rival {
	return rival{v.name, func(ctx context.Context, j job) (*target, error) {
		if err := c.dropCaches(ctx); err != nil {
			return nil, err
		}
		return v.start(ctx, j)
	}}
}

// dropCaches empties the OSDs' caches of objects and their data, and evicts the cluster's files from the page cache.
func (c *cephCluster) dropCaches(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, rig.Timeout)
	defer cancel()
	if err := command(ctx, c.dir, "ceph", "--conf", c.config(), "tell", "osd.*", "cache", "drop"); err != nil {
		return err
	}
	return errors.Join(c.settle(), evictAndWait(c.dir))
}

// settle waits for the work that the daemons have deferred, so that the next rival does not pay for it.
func (c *cephCluster) settle() error {
	awaitQuiet(c.pids)
	return nil
}
