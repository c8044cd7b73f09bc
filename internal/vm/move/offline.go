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
func (m *mover) convertAll(ctx context.Context, d *libvirt.Domain, todo []disk) error {
	for i, k := range todo {
		err := m.convert(ctx, d, k, func(done uint64) { m.report.Progress("moving", sizeOf(todo[:i])+done, sizeOf(todo)) })
		if err != nil {
			return err
		}
		m.passed("copying")
	}
	m.report.Progress("moving", sizeOf(todo), sizeOf(todo))
	m.watchFiles(ctx, d, todo)
	for i, k := range todo {
		err := m.compareCopy(ctx, d, k, func(done uint64) { m.report.Progress("comparing", sizeOf(todo[:i])+done, sizeOf(todo)) })
		if err != nil {
			return err
		}
	}
	m.report.Progress("comparing", sizeOf(todo), sizeOf(todo))
	return nil
}

func (m *mover) compareCopy(ctx context.Context, d *libvirt.Domain, k disk, progress func(done uint64)) error {
	from, to, err := m.qemuNames(ctx, d, k)
	if err != nil {
		return err
	}
	err = m.runWhileOff(ctx, d, k, progress, "compare", "-p", from, to)
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) && exit.ExitCode() == 1 { // see qemu-img(1)
		return refusal("stop other programs from using them, and check the storage", "disk %s or its new image changed during the copy", k.Target)
	}
	return err
}

// qemuNames names a disk and its copy for qemu-img.
func (m *mover) qemuNames(ctx context.Context, d *libvirt.Domain, k disk) (from, to string, err error) {
	if from, err = m.qemuName(ctx, *attached(d.Config, k.Target)); err == nil {
		to, err = m.qemuName(ctx, m.destination(k))
	}
	return from, to, err
}

func (m *mover) convert(ctx context.Context, d *libvirt.Domain, k disk, progress func(done uint64)) error {
	old := attached(d.Config, k.Target)
	if err := m.vetOffline(old, k.Original); err != nil {
		return err
	}
	from, to, err := m.qemuNames(ctx, d, k)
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
	if m.options.Limit > 0 {
		args = append(args, "-r", strconv.FormatUint(m.options.Limit, 10))
	}
	return m.runWhileOff(ctx, d, k, progress, append(args, from, to)...)
}

// runWhileOff runs qemu-img on a disk, and stops it if the machine is started.
func (m *mover) runWhileOff(ctx context.Context, d *libvirt.Domain, k disk, progress func(done uint64), args ...string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var copied percentage
	ended := make(chan error, 1)
	go func() { ended <- runTool(ctx, &copied, "qemu-img", args...) }()
	if err := until(ctx, func() (bool, error) {
		progress(k.Image.Size / 10000 * copied.hundredths.Load())
		_, err := m.watch(ctx, d, nil)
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
	node, err := h.qemuNode(ctx, formatOf(k), k.Source, k.BackingStore)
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
