package bootcheck

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
)

// generator is a tool that builds the initramfs.
type generator struct {
	program string
	rebuild func(image, kernel string) []string
	// overwrites says that a failed rebuild, for example in a full /boot, can destroy the image.
	overwrites bool

	// The tool reads the main file, and then the drop-ins by name. Of two with one name, it reads the later.
	main    string
	dropIns []string
	// The last value of the variable is generic if the initramfs has the drivers of all common disk
	// controllers, and one of listed if it has those in moduleList. Otherwise they follow the hardware.
	variable, generic string
	listed            []string
	moduleList        string
	// The drop-in file with this text adds all those drivers.
	file, text string
}

var generators = []generator{{
	program: "/usr/sbin/mkinitramfs",
	rebuild: func(_, kernel string) []string { return []string{"update-initramfs", "-u", "-k", kernel} },
	main:    "/etc/initramfs-tools/initramfs.conf", dropIns: []string{"/usr/share/initramfs-tools/conf.d/*", "/etc/initramfs-tools/conf.d/*"},
	variable: "MODULES", generic: "most", listed: []string{"list", "netboot"}, moduleList: "/etc/initramfs-tools/modules",
	file: "/etc/initramfs-tools/conf.d/zz-redoubt", text: "MODULES=most",
}, {
	program: "/usr/bin/dracut", overwrites: true,
	rebuild: func(image, kernel string) []string { return []string{"dracut", "--force", image, kernel} },
	main:    "/etc/dracut.conf", dropIns: []string{"/usr/lib/dracut/dracut.conf.d/*.conf", "/etc/dracut.conf.d/*.conf"},
	variable: "hostonly", generic: "no",
	// hostonly=no would also leave out crypttab, mdadm.conf and the list of volumes to activate, without
	// which the server itself may not boot.
	file: "/etc/dracut.conf.d/redoubt.conf",
	// dracut ignores the rest of the list after a directory that the kernel lacks, so this tests each one.
	text: `for dir in virtio block scsi ata nvme/host message/fusion pci/controller; do ` +
		`compgen -G "/lib/modules/${kernel:-$(uname -r)}/kernel/drivers/$dir/*" >/dev/null && add_drivers+=" =drivers/$dir "; done; true`,
}}

// RestoreInitramfsSettings removes the setting that adds the drivers of all disk controllers. The next
// initramfs then has those of the computer on which it is built.
func RestoreInitramfsSettings(system hardware.System) (err error) {
	for _, g := range generators {
		if strings.HasPrefix(system.Text(g.file), comment) {
			err = errors.Join(err, os.Remove(system.Path(g.file)))
		}
	}
	return err
}

// initramfs checks that the running kernel and newer ones find the root file system in the copy, and that
// a kernel which is installed in the copy finds it after a failback.
func (s Server) initramfs(ctx context.Context, rejectsVolume func(*image) bool) (problems []Problem) {
	i := slices.IndexFunc(generators, func(g generator) bool { return s.System.Has(g.program) })
	var modular []string
	var hasImage bool
	for _, kernel := range s.kernels() {
		dir := "/lib/modules/" + kernel
		builtin := s.System.Text(dir + "/modules.builtin")
		if absent := notListed(builtin+s.System.Text(dir+"/modules.dep"), "virtio_pci", "virtio_blk", "virtio_net"); absent != nil {
			problems = append(problems, Problem{Kind: Initramfs, Text: fmt.Sprintf("kernel %s has no driver %s", kernel, strings.Join(absent, " or ")), Hint: "install the distribution's standard kernel with its modules"})
			continue
		}
		needed := notListed(builtin, "virtio_pci", "virtio_blk")
		if images := s.System.Glob("/boot/initrd.img-"+kernel, "/boot/initramfs-"+kernel+".img", "/boot/initrd-"+kernel); i >= 0 && images != nil {
			modular, hasImage = append(modular, needed...), true
			problems = append(problems, s.checkImage(ctx, generators[i], images[0], kernel, needed, rejectsVolume)...)
		} else if needed != nil {
			problems = append(problems, Problem{Kind: Initramfs, Text: fmt.Sprintf("cannot check kernel %s, because /boot has no initramfs from initramfs-tools or dracut for it", kernel),
				Hint: "add virtio_pci and virtio_blk to its initramfs, and confirm the result with a test failover"})
		}
	}
	if !hasImage {
		return problems
	}
	return append(s.futureImages(generators[i], modular), problems...)
}

func (s Server) futureImages(g generator, modules []string) []Problem {
	if s.followsHardware(g) {
		return []Problem{{Kind: Initramfs, Text: "the initramfs of a future kernel would have only the disk drivers of the computer on which it is built, so it may not boot after a failover or failback",
			Fix:   "add the drivers of all common disk controllers in " + g.file + ", which makes each initramfs in /boot larger",
			Apply: func(context.Context) error { return s.write(g.file, comment+g.text+"\n") }}}
	}
	if !slices.Contains(g.listed, s.setting(g)) {
		return nil
	}
	listed := strings.Fields(strings.Join(s.lines(g.moduleList), " "))
	if !slices.ContainsFunc(modules, func(m string) bool { return !slices.Contains(listed, m) }) {
		return nil
	}
	return []Problem{{Kind: Initramfs, Text: "the initramfs of a future kernel may lack the virtio drivers", Fix: "add the virtio drivers to " + g.moduleList,
		Apply: func(context.Context) error {
			return s.edit(g.moduleList, func(text string) string { return text + "\n" + comment + "virtio_pci\nvirtio_blk\n" })
		}}}
}

func (s Server) checkImage(ctx context.Context, g generator, name, kernel string, needed []string, rejectsVolume func(*image) bool) []Problem {
	command := strings.Join(g.rebuild(name, kernel), " ")
	m := s.readImage(ctx, name)
	var fault string
	switch absent := notListed(m.modules, needed...); {
	case m.err != nil:
		return []Problem{{Kind: Initramfs, Text: fmt.Sprintf("cannot check the initramfs %s: %v", name, m.err), Hint: "rebuild it with " + command}}
	case absent != nil && !m.squashed: // The settings decide for a squashed image.
		fault = "lacks " + strings.Join(absent, " and ") + ", so the copy would not find its disks"
	case rejectsVolume(m):
		fault = "has an LVM filter that rejects the copy's disks"
	case s.followsHardware(g):
		fault = "may lack the disk drivers for a failback to other hardware"
	default:
		return nil
	}
	addsDrivers, before := s.followsHardware(g), s.System.Text(g.file)
	return []Problem{{Kind: Initramfs, Text: "the initramfs " + name + " " + fault, Fix: "run " + command,
		Apply: func(ctx context.Context) error {
			err := s.rebuild(ctx, g, name, kernel)
			if err == nil || !addsDrivers {
				return err
			}
			// If the larger image does not fit into /boot, the next kernel upgrade would fail too.
			return errors.Join(fmt.Errorf("%w; the added drivers make the initramfs larger, so check the free space in /boot", err), s.restoreDropIn(g, before))
		}}}
}

// restoreDropIn gives the drop-in the text that it had before the fixes, or removes it if it had none.
func (s Server) restoreDropIn(g generator, text string) error {
	if text != "" {
		return s.write(g.file, text+"\n")
	}
	return os.RemoveAll(s.System.Path(g.file))
}

// rebuild replaces an initramfs. If it fails, the old one stays.
func (s Server) rebuild(ctx context.Context, g generator, name, kernel string) error {
	if !g.overwrites {
		_, err := s.Run(ctx, "", g.rebuild(name, kernel)...)
		return err
	}
	next := name + ".new"
	defer os.Remove(s.System.Path(next))
	if _, err := s.Run(ctx, "", g.rebuild(next, kernel)...); err != nil {
		return err
	}
	if _, err := s.Run(ctx, "", "sync", next); err != nil {
		return err
	}
	if err := os.Rename(s.System.Path(next), s.System.Path(name)); err != nil {
		return err
	}
	return vfs.OS.SyncDir(s.System.Path(path.Dir(name)))
}

// followsHardware reports whether a new initramfs gets only the disk drivers of the computer that builds it.
func (s Server) followsHardware(g generator) bool {
	value := s.setting(g)
	added := g.listed == nil && slices.Contains(s.lines(g.file), g.text) // Otherwise the text sets the variable.
	return value != g.generic && !slices.Contains(g.listed, value) && !added
}

// setting returns the value of the generator's variable.
func (s Server) setting(g generator) (value string) {
	dropIns := map[string]string{}
	for _, file := range s.System.Glob(g.dropIns...) {
		dropIns[path.Base(file)] = file
	}
	files := []string{g.main}
	for _, name := range slices.Sorted(maps.Keys(dropIns)) {
		files = append(files, dropIns[name])
	}
	for _, line := range s.lines(files...) {
		line, _, _ = strings.Cut(line, "#")
		if v, ok := strings.CutPrefix(line, g.variable+"="); ok {
			value = strings.Trim(v, "\"' \t")
		}
	}
	return value
}

// notListed returns the modules whose files a list of paths does not have.
func notListed(paths string, modules ...string) (absent []string) {
	for _, m := range modules {
		if !strings.Contains(paths, "/"+m+".ko") {
			absent = append(absent, m)
		}
	}
	return absent
}

var digits = regexp.MustCompile(`\d+`)

// kernels returns the versions that the next boot is likely to use. Older ones are left as a fallback.
func (s Server) kernels() (versions []string) {
	sortable := func(version string) string {
		return digits.ReplaceAllStringFunc(version, func(n string) string { return fmt.Sprintf("%010s", n) })
	}
	running := s.System.Text("/proc/sys/kernel/osrelease")
	for _, dir := range s.System.Glob("/lib/modules/*") {
		if v := path.Base(dir); v == running || sortable(v) > sortable(running) && s.System.Has("/boot/vmlinuz-"+v) {
			versions = append(versions, v)
		}
	}
	if versions == nil {
		return []string{running}
	}
	return versions
}
