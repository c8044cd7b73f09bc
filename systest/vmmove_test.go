package systest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

func TestMove(t *testing.T) {
	b := newHypervisorBed(t)
	for _, c := range []struct {
		name string
		run  func(*hypervisorBed)
	}{
		{"three kinds of disks", moveThreeDisks}, {"offline", moveOffline}, {"cancel", moveCancelled},
		{"again", moveAgain}, {"refusals", moveRefused}, {"from the site", moveFromTheSite},
		{"during reloads", moveDuringReloads}, {"no secondary", moveAlone},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(b.within(t)) })
	}
}

// threeDisks returns a qcow2 with a backing file, a raw image and a block device.
func (b *hypervisorBed) threeDisks(name string) []virt.Disk {
	top := b.overlayOn(b.usedDisk(name+".base", "qcow2"))
	return []virt.Disk{top, b.usedDisk(name+".raw", "raw"), b.home.AttachLoop(b.usedDisk(name+".device", "raw").Path)}
}

func (b *hypervisorBed) overlayOn(base virt.Disk) virt.Disk {
	top := virt.Disk{Path: base.Path + ".top", Format: "qcow2"}
	tool(b.bed, "qemu-img", "create", "-f", "qcow2", "-b", base.Path, "-F", base.Format, top.Path)
	return top
}

// obey runs the virsh commands of a hint.
func (m *moved) obey(said string) {
	m.Helper()
	line := regexp.MustCompile(`virsh .*`).FindString(said)
	if out, err := m.home.Command(m.ctx, "sh", "-c", line).CombinedOutput(); err != nil {
		m.Fatalf("%s: %v: %s", line, err, out)
	}
}

// recovered compares the newest point with the models, and returns its definition.
func (m *moved) recovered() *vm.Definition {
	m.Helper()
	group := m.status().Group
	m.linked(group)
	fetch := func(disk string) string {
		path := filepath.Join(m.TempDir(), disk)
		m.on(m.away, "export", "--to", path, group+"/"+disk)
		return path
	}
	f, err := os.Open(fetch(vm.DefinitionDisk))
	m.must(err)
	defer f.Close()
	def, err := vm.Read(f)
	m.must(err)
	if len(def.Disks) != len(m.models) {
		m.Fatalf("the point's machine has the disks %v", def.Disks)
	}
	for i := range m.models {
		m.holds(i, fetch(fmt.Sprintf("vd%c", 'a'+i)))
	}
	return def
}

// sparse looks at the copies of the first two disks. A live copy may allocate its first 16 MiB.
func (m *moved) sparse() {
	m.Helper()
	for _, path := range m.images() {
		var st syscall.Stat_t
		if m.must(syscall.Stat(path, &st)); st.Blocks*512 > movedSize/2 && !strings.Contains(path, "vdc") {
			m.Errorf("%s takes %d MiB", path, st.Blocks>>11)
		}
	}
}

func moveThreeDisks(b *hypervisorBed) {
	disks := b.threeDisks("three")
	m := b.newMoved(virt.Domain{Name: "three", Disks: disks, UEFI: true, Devices: `<graphics type='vnc' passwd='s3&amp;cret'><listen type='none'/></graphics>`})
	m.virsh("start", m.name, "--paused")
	m.write()
	m.virsh("snapshot-create-as", m.name, "Bob's upgrade", "--disk-only", "--diskspec", "vdb,snapshot=no", "--diskspec", "vdc,snapshot=no")
	m.write()
	rest := func() string { // all of the definition but the storage
		return regexp.MustCompile(`(?s)<disk .*?<target`).ReplaceAllString(m.virsh("dumpxml", m.name, "--inactive", "--security-info"), "")
	}
	before, old := rest(), m.storage()
	m.obey(m.refuses("has snapshots", m.line("protect")...))
	m.Log(m.move("protect"))
	variables, err := os.ReadFile(filepath.Join(m.home.Dir, "three.vars"))
	m.must(err)
	if !bytes.Equal(m.recovered().NVRAM, variables) {
		m.Error("the point lacks the firmware's variables")
	}
	if st := m.status(); st.Protection != "Protected" || !slices.Equal(st.Originals, old) {
		m.Errorf("%+v", st)
	}
	m.home.Until("the machine in the secondary's list", func() error {
		if list := m.on(m.away, "vm", "list"); !regexp.MustCompile(`three +paused +s1 +three +Protected`).MatchString(list) {
			return errors.New(list)
		}
		return nil
	})
	m.write()
	if said := m.move("release"); strings.Count(said, "needs 96.0 MiB") > 1 {
		m.Errorf("room is demanded for holes: %s", said)
	}
	m.write()
	m.sparse()

	m.home.Define(virt.Domain{Name: "clone", Disks: []virt.Disk{b.overlayOn(disks[1])}})
	m.move("release", "--delete-originals", "--yes")
	if left := m.status().Originals; !slices.Equal(left, old[1:]) {
		m.Errorf("left are %q, want the clone's backing file and the device", left)
	}
	if after := rest(); after != before || m.virsh("domstate", m.name) != "paused" || strings.Contains(m.virsh("dumpxml", m.name, "--inactive"), "error_policy") {
		m.Errorf("the machine has changed from\n%s\nto\n%s", before, after)
	}
}

func moveOffline(b *hypervisorBed) {
	m := b.newMoved(virt.Domain{Name: "off", Disks: b.threeDisks("off")})
	command := m.haltAt("protect", "copied")
	m.virsh("start", m.name)
	m.write()
	if command.end(syscall.SIGCONT) == 0 || m.whole() != 0 {
		m.Fatalf("a start during the copy was missed: %s", &command.said)
	}
	m.virsh("destroy", m.name)
	for _, way := range []string{"protect", "release"} {
		m.move(way)
		m.virsh("start", m.name)
		m.write()
		m.virsh("destroy", m.name)
	}
	m.whole()
	m.sparse()
}

// A reload of libvirt can put the old definition back just after a new one was accepted.
func moveDuringReloads(b *hypervisorBed) {
	m := b.newMoved(virt.Domain{Name: "reloaded"})
	for _, way := range []string{"protect", "release"} {
		command := m.haltAt(way, "ready")
		b.home.ReloadDuringDefine(m.name, func() { m.must(command.Process.Signal(syscall.SIGCONT)) })
		if command.end() != 0 {
			m.Fatalf("vm %s: %s", way, &command.said)
		}
	}
	m.whole()
}

func moveCancelled(b *hypervisorBed) {
	m := b.newMoved(virt.Domain{Name: "undecided"})
	m.virsh("start", m.name)
	for _, way := range []string{"protect", "release"} {
		state := func() string {
			m.write()
			return fmt.Sprint(m.whole(), m.images(), m.status().Move, m.virsh("domstate", m.name), m.virsh("dumpxml", m.name, "--inactive"),
				strings.Contains(m.virsh("dumpxml", m.name), "<mirror"), strings.Contains(m.on(m.home, "group", "list"), m.name))
		}
		before := state()
		command := m.haltAt(way, "copying", "--limit", "1KiB")
		m.refuses("another command", m.line(way)...)
		if code, after := command.end(syscall.SIGINT, syscall.SIGCONT), state(); code != 130 || after != before {
			m.Fatalf("Ctrl-C of %s: %d, %s\nfrom %s\nto %s", way, code, &command.said, before, after)
		}
		m.Log(&command.said)
		m.haltAt(way, map[string]string{"protect": "defined", "release": "paused"}[way]).end(syscall.SIGKILL)
		if m.on(m.home, m.line(way, "--cancel")...); state() != before {
			m.Fatalf("%s --cancel: from %s\nto %s", way, before, state())
		}
		m.haltAt(way, "pivoted").end(syscall.SIGKILL)
		m.refuses("finish the move", m.line(way, "--cancel")...)
		m.haltAt(way, "copied").end(syscall.SIGKILL)
		m.write()
		m.whole()
		m.move(way)
	}
}

func moveAgain(b *hypervisorBed) {
	m := b.newMoved(virt.Domain{Name: "Büro 1"})
	m.virsh("start", m.name)
	said, err := m.typed(m.home, m.line("protect")...).CombinedOutput()
	if err != nil || !regexp.MustCompile(`protection: +Protected|warning: no recovery point`).Match(said) {
		m.Fatalf("protect neither waits for a point nor says why: %v: %s", err, said)
	}
	added := b.usedDisk("added", "qcow2")
	m.model(added)
	m.virsh("attach-disk", m.name, added.Path, "vdc", "--subdriver", "qcow2", "--persistent")
	m.haltAt("protect", "copied").end(syscall.SIGKILL)
	m.on(m.home, m.line("protect", "--cancel")...)
	m.write()
	m.move("protect")
	m.recovered()
	m.move("release")
	m.write()
	m.refuses("group forget Buro-1", m.line("protect", "--group", "Buro-1")...)
	m.move("protect")
	if def, group := m.recovered(), m.status().Group; def.Name != m.name || group != "Buro-1-2" {
		m.Errorf("machine %q in group %q", def.Name, group)
	}
}

func moveRefused(b *hypervisorBed) {
	m := b.newMoved(virt.Domain{Name: "odd"})
	m.virsh("attach-disk", m.name, b.usedDisk("shared", "raw").Path, "vdc", "--mode", "shareable", "--config")
	m.virsh("start", m.name)
	m.refuses("redoubt vm list", "vm", "protect", "nobody")
	m.refuses("--exclude vdc", m.line("protect")...)
	m.refuses("domblklist", m.line("protect", "--exclude", "sdx")...)
	small := filepath.Join(m.home.Dir, "small")
	m.must(m.home.Command(m.ctx, "mount", "--mkdir", "-t", "tmpfs", "-o", "size=3M", "small", small).Run())
	for flags, text := range map[string]string{
		"--to " + small: "vdb needs", "--to /nowhere": "not a directory that can hold images", "--limit fast": "100MiB", "--group a/b": "a name has", "--set colour=red": "the VM is unchanged",
	} {
		m.Log(m.refuses(text, m.line("protect", strings.Fields(flags+" --exclude vdc")...)...))
	}
	if said := m.on(m.home, m.line("protect", "--exclude", "vdc", "--dry-run")...); !strings.Contains(said, "needs") || len(m.images()) > 0 || m.status().Move != "" {
		m.Errorf("%q are left: %s", m.images(), said)
	}
	m.virsh("managedsave", m.name)
	m.obey(m.refuses("saved memory", m.line("protect", "--exclude", "vdc")...))
	m.move("protect", "--exclude", "vdc", "--no-wait")
	m.move("protect")

	// The room runs out in the middle.
	m.must(m.home.Command(m.ctx, "mount", "-o", "remount,size=200M", small).Run())
	command := m.haltAt("release", "made", "--to", small)
	m.must(m.home.Command(m.ctx, "mount", "-o", "remount,size=1M", small).Run())
	code := command.end(syscall.SIGCONT)
	if m.write(); code == 0 || m.whole() != 1 {
		m.Errorf("exit code %d: %s", code, &command.said)
	}
	m.refuses("unfinished", m.line("protect")...)
}

// moveAlone ends the secondary site.
func moveAlone(b *hypervisorBed) {
	m := b.newMoved(virt.Domain{Name: "alone"})
	m.virsh("start", m.name)
	for _, n := range b.site.Targets {
		n.Kill()
	}
	m.move("protect")
	m.write()
	m.must(os.RemoveAll(filepath.Join(b.site.Source.Dir, "data", "moves"))) // the way out needs no record either
	m.move("release")
}

func TestImageHasOneWriter(t *testing.T) {
	b := newHypervisorBed(t)
	ours, theirs := b.usedDisk("ours", "raw"), b.usedDisk("theirs", "raw")
	b.on(b.home, "protect", ours.Path, "--set", "journal.segment=4MiB")
	b.home.Define(virt.Domain{Name: "late", Disks: []virt.Disk{ours}})
	if _, err := b.home.Try("start", "late"); err == nil || !strings.Contains(err.Error(), "lock") {
		t.Errorf("QEMU starts on a protected image: %v", err)
	}
	m := b.newMoved(virt.Domain{Name: "early", Disks: []virt.Disk{theirs}})
	m.virsh("start", m.name)
	m.refuses("locked by another program", "protect", theirs.Path)
}
