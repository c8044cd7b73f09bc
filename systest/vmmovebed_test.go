package systest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

const movedSize = 96 << 20

// moved is a machine without a guest, and a model of each of its disks.
type moved struct {
	*hypervisorBed
	name   string
	models []string
	writes int
}

// within returns the bed for a subtest.
func (b *hypervisorBed) within(t *testing.T) *hypervisorBed {
	inner := *b.bed
	inner.T = t
	return &hypervisorBed{bed: &inner, home: b.home, away: b.away}
}

// newMoved defines a machine. Without disks it gets a qcow2 and a raw one.
func (b *hypervisorBed) newMoved(d virt.Domain) *moved {
	m := &moved{hypervisorBed: b, name: d.Name}
	if d.Disks == nil {
		d.Disks = []virt.Disk{b.usedDisk(d.Name+".qcow2", "qcow2"), b.usedDisk(d.Name+".raw", "raw")}
	}
	for _, k := range d.Disks {
		m.model(k)
	}
	b.home.Define(d)
	b.Cleanup(func() { b.home.Try("destroy", d.Name) })
	return m
}

func (b *hypervisorBed) usedDisk(name, format string) virt.Disk {
	k := b.home.NewDisk(name, format, movedSize)
	tool(b.bed, "qemu-io", "-f", format, "-c", fmt.Sprintf("write -P %d 40M 1M", len(name)), "-c", "write -P 7 95M 1M", k.Path)
	return k
}

func (m *moved) model(k virt.Disk) {
	path := filepath.Join(m.TempDir(), "model")
	tool(m.bed, "qemu-img", "convert", k.Path, path)
	m.models = append(m.models, path)
}

// write has each disk take and flush a write from its device, as from a guest.
func (m *moved) write() {
	m.Helper()
	var commands []string
	for i, model := range m.models {
		m.writes++
		at := int64(m.writes) * (29<<20 + 4096) % movedSize
		for _, io := range []string{fmt.Sprintf("write -P %d %d 4k", byte(m.writes), at), "flush"} {
			commands = append(commands, fmt.Sprintf(`qemu-monitor-command %q --hmp 'qemu-io -d /machine/peripheral/virtio-disk%d/virtio-backend "%s"'`, m.name, i, io))
		}
		f, err := os.OpenFile(model, os.O_WRONLY, 0)
		m.must(err)
		_, err = f.WriteAt(bytes.Repeat([]byte{byte(m.writes)}, 4096), at)
		m.must(err)
		m.must(f.Close())
	}
	m.virsh(strings.Join(commands, ";"))
}

func (m *moved) virsh(args ...string) string {
	m.Helper()
	out, err := m.home.Try(args...)
	m.must(err)
	return out
}

// storage returns what is behind each disk, for qemu-img.
func (m *moved) storage(flags ...string) (out []string) {
	var d libvirtxml.Domain
	m.must(d.Unmarshal(m.virsh(append([]string{"dumpxml", m.name}, flags...)...)))
	for _, k := range d.Devices.Disks[:len(m.models)] {
		switch s := k.Source; {
		case s.File != nil:
			out = append(out, s.File.File)
		case s.Block != nil:
			out = append(out, s.Block.Dev)
		default:
			out = append(out, "nbd+unix:///"+s.Network.Name+"?socket="+s.Network.Hosts[0].Socket)
		}
	}
	return out
}

func (m *moved) holds(i int, storage string) {
	m.Helper()
	if strings.HasSuffix(storage, ".img") { // QEMU shares a mirror with no reader
		storage = fmt.Sprintf(`json:{"file":{"driver":"file","filename":%q,"locking":"off"}}`, storage)
	}
	if out, err := m.home.Command(m.ctx, "qemu-img", "compare", "-U", m.models[i], storage).CombinedOutput(); err != nil {
		m.Fatalf("%s lacks writes: %v: %s", storage, err, out)
	}
}

// whole demands every write of the machine's disks and of those of its next start, and that the
// latter are on one side. It returns which part of them all is protected.
func (m *moved) whole() float64 {
	m.Helper()
	now, next := m.storage(), m.storage("--inactive")
	for i := range m.models {
		if m.holds(i, now[i]); next[i] != now[i] {
			m.holds(i, next[i])
		}
		// A release to qcow2 changes the definition disk by disk, as each is switched.
		pivoted := next[0] == now[0] && strings.HasSuffix(now[0], "-vda.qcow2")
		if strings.HasPrefix(next[i], "nbd") != strings.HasPrefix(next[0], "nbd") && !pivoted {
			m.Fatalf("the definition has old and new disks: %q", next)
		}
	}
	return float64(strings.Count(fmt.Sprint(now, next), "nbd+unix")) / float64(2*len(now))
}

// line returns the arguments of vm protect or vm release.
func (m *moved) line(way string, flags ...string) []string {
	if way == "protect" {
		flags = append(flags, "--set", "journal.segment=4MiB")
	}
	return append([]string{"vm", way, m.name}, flags...)
}

// move runs vm protect or vm release to its end, and returns what it prints.
func (m *moved) move(way string, flags ...string) string {
	m.Helper()
	out := m.on(m.home, m.line(way, flags...)...)
	if part := m.whole(); part != map[string]float64{"protect": 1}[way] || m.status().Move != "" {
		m.Fatalf("after %s %v of the disks are protected:\n%s", way, part, out)
	}
	return out
}

func (m *moved) status() (st struct {
	Group, Move, Protection string
	Originals               []string
}) {
	m.Helper()
	m.must(json.Unmarshal([]byte(m.on(m.home, "vm", "status", m.name, "--json")), &st))
	return st
}

// refuses runs a command that must fail with a text, and returns all that it says.
func (m *moved) refuses(text string, args ...string) string {
	m.Helper()
	out, err := m.typed(m.home, args...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), text) {
		m.Errorf("redoubt %s: want a refusal with %q, got %v: %s", args, text, err, out)
	}
	return string(out)
}

// halted is a command that stands at a step.
type halted struct {
	*exec.Cmd
	said  bytes.Buffer
	ended chan struct{}
}

func (m *moved) haltAt(way, step string, flags ...string) *halted {
	m.Helper()
	h := &halted{Cmd: m.typed(m.home, m.line(way, flags...)...), ended: make(chan struct{})}
	h.Env = append(os.Environ(), crashpoint.EnvStop+"=vm."+way+"."+step)
	h.Stdout, h.Stderr = &h.said, &h.said
	h.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a group with a stopped process may be hung up
	m.must(h.Start())
	go func() { h.Wait(); close(h.ended) }()
	m.home.Until(step, func() error {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", h.Process.Pid))
		if err != nil {
			<-h.ended
			m.Fatalf("%s has not passed %s: %s", way, step, &h.said)
		}
		if !bytes.Contains(stat, []byte(") T ")) {
			return fmt.Errorf("%s", stat)
		}
		return nil
	})
	return h
}

// end sends signals, and returns the exit code.
func (h *halted) end(signals ...os.Signal) int {
	for _, s := range signals {
		h.Process.Signal(s)
	}
	<-h.ended
	return h.ProcessState.ExitCode()
}

// images returns the files that moves have made for the machine.
func (m *moved) images() []string {
	var paths []string
	for _, dir := range []string{m.home.Dir, filepath.Join(m.home.Dir, "redoubt-protected")} {
		found, err := filepath.Glob(filepath.Join(dir, m.name+"-*"))
		m.must(err)
		paths = append(paths, found...)
	}
	return paths
}
