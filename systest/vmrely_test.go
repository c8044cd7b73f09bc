package systest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

const libvirtHook = "/etc/libvirt/hooks/qemu.d/redoubt"

// Protecting and releasing a machine ends nothing silently that its administrator relied on.
func TestMoveKeepsWhatUsersRelyOn(t *testing.T) {
	b := newHypervisorBed(t)
	for _, c := range []struct {
		name string
		run  func(*hypervisorBed)
	}{
		{"other domains", moveGuardsImages}, {"formats and backups", moveKeepsFormats},
		{"pools", moveInPools}, {"exclusions", moveTiesExclusions},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(b.within(t)) })
	}
}

// says runs vm protect or vm release, which must succeed, and looks for texts in its output and warnings.
func (m *moved) says(args []string, texts ...string) {
	m.Helper()
	out, err := m.typed(m.home, args...).CombinedOutput()
	for _, text := range texts {
		if !strings.Contains(string(out), text) {
			err = errors.Join(err, fmt.Errorf("it does not say %q", text))
		}
	}
	if err != nil {
		m.Fatalf("redoubt %s: %v\n%s", args, err, out)
	}
}

// starts starts and stops a domain. With a refusal, the start must fail with that text.
func (b *hypervisorBed) starts(domain, refusal string) {
	b.Helper()
	_, err := b.home.Try("start", domain, "--paused")
	if err == nil {
		b.home.Virsh("destroy", domain)
	}
	if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
		b.Errorf("start of %s: got %v, want the refusal %q", domain, err, refusal)
	}
}

// hasReason waits until the machine's group has a health reason with a text.
func (m *moved) hasReason(text string) {
	m.Helper()
	m.home.Until("the reason "+text, func() error {
		st := &adminv1.GetStatusResponse{}
		m.must(m.site.Call(m.ctx, m.site.Source, st, "status"))
		for _, g := range st.Groups {
			has := slices.ContainsFunc(g.GetHealth().GetReasons(), func(r *adminv1.HealthReason) bool { return strings.Contains(r.Text+r.Hint, text) })
			if g.Id == m.name && has {
				return nil
			}
		}
		return fmt.Errorf("the status is %v", st.Groups)
	})
}

func moveGuardsImages(b *hypervisorBed) {
	old := b.usedDisk("tw.qcow2", "qcow2")
	link := virt.Disk{Path: old.Path + ".link", Format: old.Format}
	b.must(os.Symlink(old.Path, link.Path))
	m := b.newMoved(virt.Domain{Name: "tw", Disks: []virt.Disk{old}})
	b.home.Define(virt.Domain{Name: "tw-gpu", Disks: []virt.Disk{link}})
	b.home.Define(virt.Domain{Name: "unrelated", Disks: []virt.Disk{b.overlayOn(old)}})
	m.says(m.line("protect", "--dry-run"), "VM tw-gpu also uses")
	if _, err := os.Stat(b.home.Path(libvirtHook)); err == nil {
		b.Error("a dry run has installed the hook")
	}
	m.move("protect", "--no-wait")

	disk := regexp.MustCompile(`(?s)<disk .*?<target .*?>`).FindString(m.virsh("dumpxml", m.name)) + "</disk>"
	b.home.Define(virt.Domain{Name: "twin", Devices: disk})
	b.home.Define(virt.Domain{Name: "direct", Disks: []virt.Disk{{Path: filepath.Join(b.home.Dir, "redoubt-protected", "tw-vda-protected.img")}}})
	b.starts("twin", "belongs to the protected VM tw")
	b.starts("tw", "")
	b.site.Source.Kill() // the hook does not depend on the daemon, or on its locks
	b.starts("tw-gpu", "out of date since VM tw was protected")
	b.starts("direct", "the protected image of VM tw")
	b.starts("unrelated", "")
	b.must(b.site.Source.Start())
	b.answers(b.site.Source)

	// Without the program the hook compares only paths, and vm protect repairs it.
	script, err := os.ReadFile(b.home.Path(libvirtHook))
	b.must(err)
	b.must(os.WriteFile(b.home.Path(libvirtHook), []byte(strings.Replace(string(script), "redoubt' --socket", "gone' --socket", 1)), 0o755))
	b.starts("direct", "program has failed")
	b.starts("tw-gpu", "")
	b.starts("unrelated", "")
	m.move("protect", "--no-wait")
	b.starts("tw-gpu", "--forget-originals")
	m.move("protect", "--no-wait", "--forget-originals")
	b.starts("tw-gpu", "")

	b.home.Virsh("undefine", "twin")
	m.move("release")
	if _, err := os.Stat(b.home.Path(libvirtHook)); err == nil {
		b.Error("the hook is left after the last release")
	}
	m.move("protect", "--no-wait")
	b.starts("direct", "out of date")
	b.on(b.home, "group", "delete", m.status().Group, "--force")
	b.starts("direct", "")
}

func moveKeepsFormats(b *hypervisorBed) {
	formats := []string{"qcow2", "raw", "vmdk", "vdi"}
	var disks []virt.Disk
	for _, format := range formats {
		disks = append(disks, b.usedDisk("formats."+format, format))
	}
	m := b.newMoved(virt.Domain{Name: "formats", Disks: disks})
	hasFormats := func(want ...string) {
		m.Helper()
		for _, which := range []string{"--security-info", "--inactive"} {
			var got []string
			for _, match := range regexp.MustCompile(`<driver name='qemu' type='(\w+)'`).FindAllStringSubmatch(m.virsh("dumpxml", m.name, which), -1) {
				got = append(got, match[1])
			}
			if !slices.Equal(got, want) {
				m.Fatalf("dumpxml %s has the formats %q, want %q", which, got, want)
			}
		}
	}
	m.virsh("start", m.name)
	m.says(m.line("protect", "--dry-run"), "stop working", "internal snapshots", "virtnbdbackup")

	backup := filepath.Join(b.home.Dir, "backup.xml")
	b.must(os.WriteFile(backup, []byte(`<domainbackup mode='pull'><server transport='unix' socket='/var/lib/libvirt/qemu/backup.sock'/></domainbackup>`), 0o644))
	m.virsh("backup-begin", m.name, backup)
	m.obey(m.refuses("a backup of vda is running", m.line("protect", "--dry-run")...))
	b.home.Until("the end of the backup", func() error { return m.typed(m.home, m.line("protect", "--dry-run")...).Run() })

	// The running disks keep an error policy that would show errors, so they wait without limit.
	m.move("protect", "--no-wait")
	nodes := m.virsh("qemu-monitor-command", m.name, `{"execute":"query-named-block-nodes","arguments":{"flat":true}}`)
	if n := strings.Count(nodes, `"redoubt_libvirt-`) + strings.Count(m.virsh("dumpxml", m.name), "delay='2147483647'"); n != len(disks) {
		m.Errorf("%d of %d disks wait for the daemon without limit", n, len(disks))
	}
	m.write()
	m.move("release")
	m.write()
	m.whole()
	hasFormats(formats...)
	if state := m.virsh("domstate", m.name); state != "running" || strings.Contains(m.virsh("dumpxml", m.name, "--inactive"), "error_policy") {
		m.Errorf("the machine is %s, or has not got its error policy back", state)
	}

	m.virsh("destroy", m.name)
	m.move("protect", "--no-wait")
	m.move("release")
	hasFormats(formats...)
	m.move("protect", "--no-wait")
	m.refuses("use one of raw, qcow2", m.line("release", "--format", "tar")...)
	m.move("release", "--format", "qcow2")
	hasFormats("qcow2", "qcow2", "qcow2", "qcow2")
	m.virsh("snapshot-create-as", m.name, "internal")
}

func moveInPools(b *hypervisorBed) {
	volume := func(pool, name, driver string) string {
		return fmt.Sprintf(`<disk type='volume' device='disk'><driver name='qemu' %s/><source pool='%s' volume='%s'/><target dev='vda'/></disk>`, driver, pool, name)
	}
	for _, pool := range []string{"live", "stopped"} {
		b.must(os.Mkdir(filepath.Join(b.home.Dir, pool), 0o755))
		b.home.Virsh("pool-define-as", pool, "dir", "--target", filepath.Join(b.home.Dir, pool))
	}
	image := b.usedDisk("live/tf", "qcow2")
	b.usedDisk("live/untyped", "raw")
	b.usedDisk("stopped/idle", "qcow2")
	b.home.Virsh("pool-start", "live")
	for name, disk := range map[string]string{"tf-too": volume("live", "tf", "type='qcow2'"), "untyped": volume("live", "untyped", ""),
		"idle": volume("stopped", "idle", "type='qcow2'"), "poolless": volume("gone", "x", "type='qcow2'")} {
		b.home.Define(virt.Domain{Name: name, Devices: disk})
	}
	m := b.newMoved(virt.Domain{Name: "tf", Disks: []virt.Disk{}, Devices: volume("live", "tf", "type='qcow2'")})
	m.model(image)
	m.move("protect", "--no-wait", "--to", filepath.Dir(image.Path))
	b.starts("tf-too", "out of date")
	b.home.Virsh("undefine", "tf-too")
	m.says(m.line("protect", "--no-wait", "--delete-originals", "--yes"), "deleted "+image.Path)
	if list := m.virsh("pool-refresh live; vol-list live"); strings.Contains(list, ".img") {
		m.Errorf("the pool lists protected images: %s", list)
	}

	// If the image is deleted all the same, a release saves the disk.
	m.virsh("start", m.name)
	b.must(os.Remove(filepath.Join(b.home.Dir, "live", "redoubt-protected", "tf-vda-protected.img")))
	m.write()
	m.hasReason("redoubt vm release")
	m.move("release")
	if got, want := m.storage()[0], filepath.Join(b.home.Dir, "live", "tf-vda.qcow2"); got != want {
		m.Errorf("the disk is %s, want %s", got, want)
	}
}

func moveTiesExclusions(b *hypervisorBed) {
	m := b.newMoved(virt.Domain{Name: "scratch", Disks: []virt.Disk{b.usedDisk("system", "raw")}})
	m.virsh("attach-disk", m.name, b.usedDisk("scratch", "raw").Path, "vdb", "--config")
	m.move("protect", "--no-wait", "--exclude", "vdb")
	m.says(m.line("protect", "--no-wait"), "vdb stays unprotected")
	if status := m.on(m.home, "vm", "status", m.name); strings.Contains(status, "problem") || !strings.Contains(status, "excluded") {
		m.Errorf("with the excluded disk: %s", status)
	}
	data := b.usedDisk("data", "raw")
	m.virsh("detach-disk", m.name, "vdb", "--config")
	m.virsh("attach-disk", m.name, data.Path, "vdb", "--config")
	m.model(data)
	m.hasReason("disk vdb is not protected")
	m.move("protect", "--no-wait")
}
