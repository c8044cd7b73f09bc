package move

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// convertAll copies the disks of a machine that is off, and compares them with their copies. It
// fails if the machine is started meanwhile.
func (c *copier) convertAll(ctx context.Context) error {
	if err := c.forEachDisk(ctx, "moving", c.convert); err != nil {
		return err
	}
	c.watchFiles(ctx)
	return c.forEachDisk(ctx, "comparing", c.compareCopy)
}

// forEachDisk calls do for one disk after another, and reports the progress of all under one name.
func (c *copier) forEachDisk(ctx context.Context, name string, do func(context.Context, disk, func(done uint64)) error) error {
	for i, k := range c.todo {
		if err := do(ctx, k, func(done uint64) { c.report.Progress(name, sizeOf(c.todo[:i])+done, sizeOf(c.todo)) }); err != nil {
			return err
		}
	}
	c.report.Progress(name, sizeOf(c.todo), sizeOf(c.todo))
	return nil
}

func (c *copier) compareCopy(ctx context.Context, k disk, progress func(done uint64)) error {
	from, to, err := c.qemuNames(ctx, k)
	if err != nil {
		return err
	}
	err = c.runWhileOff(ctx, k, progress, "compare", "-p", from, to)
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) && exit.ExitCode() == 1 { // see qemu-img(1)
		return refusal("stop other programs from using them, and check the storage", "disk %s or its new image changed during the copy", k.Target)
	}
	return err
}

// qemuNames names a disk and its copy for qemu-img.
func (c *copier) qemuNames(ctx context.Context, k disk) (from, to string, err error) {
	if from, err = c.qemuName(ctx, libvirt.DiskAt(c.domain.Config, k.Target)); err == nil {
		to, err = c.qemuName(ctx, c.destination(k))
	}
	return from, to, err
}

func (c *copier) convert(ctx context.Context, k disk, progress func(done uint64)) error {
	if err := checkOffline(c.name, libvirt.DiskAt(c.domain.Config, k.Target), k.Original); err != nil {
		return err
	}
	from, to, err := c.qemuNames(ctx, k)
	if err != nil {
		return err
	}
	args := []string{"convert", "-p", "-n", "-t", "writeback", "-O", k.Image.format()} // its default cache never flushes
	if k.Image.Format != "" {
		if err := k.Image.reset(ctx); err != nil {
			return err
		}
		args = append(args, "--target-is-zero")
	}
	if c.limit > 0 {
		args = append(args, "-r", strconv.FormatUint(c.limit, 10))
	}
	if err = c.runWhileOff(ctx, k, progress, append(args, from, to)...); err == nil {
		c.passed("copying")
	}
	return err
}

// runWhileOff runs qemu-img on a disk, and stops it if the machine is started.
func (c *copier) runWhileOff(ctx context.Context, k disk, progress func(done uint64), args ...string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var copied percentage
	ended := make(chan error, 1)
	go func() { ended <- runTool(ctx, &copied, "qemu-img", args...) }()
	if err := until(ctx, func() (bool, error) {
		progress(k.Image.Size / 10000 * copied.hundredths.Load())
		_, err := c.watch(ctx, c.domain, nil)
		return len(ended) > 0, err
	}); err != nil {
		cancel()
		<-ended
		return err
	}
	return <-ended
}

// percentage reads what qemu-img -p writes.
type percentage struct{ hundredths atomic.Uint64 }

func (p *percentage) Write(b []byte) (int, error) {
	var percent float64
	if _, err := fmt.Sscanf(string(b[bytes.LastIndexByte(b, '(')+1:]), "%f/100", &percent); err == nil {
		p.hundredths.Store(uint64(percent * 100))
	}
	return len(b), nil
}

// qemuName names a disk for qemu-img, with the formats and backing files of its definition.
func (h *Host) qemuName(ctx context.Context, k libvirtxml.DomainDisk) (string, error) {
	node, err := h.qemuNode(ctx, libvirt.Format(k), k.Source, k.BackingStore)
	if err != nil {
		return "", err
	}
	text, err := json.Marshal(node)
	return "json:" + string(text), err
}

func (h *Host) qemuNode(ctx context.Context, format string, s *libvirtxml.DomainDiskSource, behind *libvirtxml.DomainDiskBackingStore) (map[string]any, error) {
	node := map[string]any{"driver": format}
	if h.servedBy(s) != "" {
		node["file"] = map[string]any{"driver": "nbd", "export": s.Network.Name, "server": map[string]any{"type": "unix", "path": s.Network.Hosts[0].Socket}}
		return node, nil
	}
	path, err := h.virt.PathOf(ctx, s)
	if err != nil {
		return nil, err
	}
	if path == "" {
		return nil, refusal("start the VM and run this command again", "disk %s cannot be copied while the VM is off, because only a running QEMU can read it", libvirt.Address(s))
	}
	if _, err := os.Stat(path); err != nil {
		return nil, err
	}
	node["file"] = map[string]any{"filename": path}
	switch {
	case behind == nil, format == "raw": // the image tells
	case behind.Format == nil:
		node["backing"] = nil
	default:
		node["backing"], err = h.qemuNode(ctx, behind.Format.Type, behind.Source, behind.BackingStore)
	}
	return node, err
}
