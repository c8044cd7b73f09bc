package bootcheck

import (
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// generator is a tool that builds the initramfs.
type generator struct {
	program, lister string
	rebuild         func(image, kernel string) []string
	configuration   []string // in the order in which the tool reads these files
	// The initramfs has all disk drivers if the last value of the variable is generic.
	variable, generic string
	file, addition    string // how to add the drivers otherwise
}

var generators = []generator{{
	program: "/usr/sbin/mkinitramfs", lister: "lsinitramfs",
	rebuild:       func(_, kernel string) []string { return []string{"update-initramfs", "-u", "-k", kernel} },
	configuration: []string{"/etc/initramfs-tools/initramfs.conf", "/usr/share/initramfs-tools/conf.d/*", "/etc/initramfs-tools/conf.d/*", "/etc/initramfs-tools/modules"},
	variable:      "MODULES", generic: "most",
	file: "/etc/initramfs-tools/modules", addition: "virtio_pci\nvirtio_blk\n",
}, {
	program: "/usr/bin/dracut", lister: "lsinitrd",
	rebuild:       func(image, kernel string) []string { return []string{"dracut", "--force", image, kernel} },
	configuration: []string{"/etc/dracut.conf", "/usr/lib/dracut/dracut.conf.d/*.conf", "/etc/dracut.conf.d/*.conf"},
	variable:      "hostonly", generic: "no",
	file: "/etc/dracut.conf.d/redoubt.conf", addition: "add_drivers+=\" virtio_pci virtio_blk \"\n",
}}

// drivers checks that the running kernel, newer ones and future ones find a root file system on virtio.
func (s Server) drivers(ctx context.Context) (problems []Problem) {
	i := slices.IndexFunc(generators, func(g generator) bool { return s.System.Has(g.program) })
	var modular []string
	for _, kernel := range s.kernels() {
		dir := "/lib/modules/" + kernel
		builtin := s.System.Text(dir + "/modules.builtin")
		if absent := notListed(builtin+s.System.Text(dir+"/modules.dep"), "virtio_pci", "virtio_blk", "virtio_net"); absent != nil {
			problems = append(problems, Problem{Kind: Initramfs, Text: fmt.Sprintf("kernel %s has no driver %s", kernel, strings.Join(absent, " or ")), Hint: "install the distribution's standard kernel with its modules"})
			continue
		}
		needed := notListed(builtin, "virtio_pci", "virtio_blk")
		images := s.System.Glob("/boot/initrd.img-"+kernel, "/boot/initramfs-"+kernel+".img", "/boot/initrd-"+kernel)
		switch {
		case needed == nil:
		case i < 0 || images == nil:
			problems = append(problems, Problem{Kind: Initramfs, Text: fmt.Sprintf("cannot check kernel %s, because /boot has no initramfs from initramfs-tools or dracut for it", kernel),
				Hint: "add virtio_pci and virtio_blk to its initramfs, and confirm the result with a test failover"})
		default:
			modular = append(modular, needed...)
			problems = append(problems, s.image(ctx, generators[i], images[0], kernel, needed)...)
		}
	}
	if modular == nil || s.isConfigured(generators[i], modular) {
		return problems
	}
	g := generators[i]
	return slices.Insert(problems, 0, Problem{Kind: Initramfs, Text: "the initramfs of a future kernel may lack the virtio drivers", Fix: "add the virtio drivers to " + g.file,
		Apply: func(context.Context) error {
			return s.edit(g.file, func(text string) string { return text + "\n" + comment + g.addition })
		}})
}

func (s Server) image(ctx context.Context, g generator, image, kernel string, needed []string) []Problem {
	listing, err := s.Run(ctx, "", g.lister, image)
	if err != nil {
		return []Problem{{Kind: Initramfs, Text: "cannot check the initramfs: " + err.Error(), Hint: "rebuild it with " + strings.Join(g.rebuild(image, kernel), " ")}}
	}
	absent := notListed(listing, needed...)
	if absent == nil {
		return nil
	}
	return []Problem{{Kind: Initramfs, Text: fmt.Sprintf("the initramfs %s lacks %s, so the copy would not find its disks", image, strings.Join(absent, " and ")),
		Fix: "run " + strings.Join(g.rebuild(image, kernel), " "),
		Apply: func(ctx context.Context) error {
			_, err := s.Run(ctx, "", g.rebuild(image, kernel)...)
			return err
		}}}
}

func (s Server) isConfigured(g generator, modules []string) bool {
	var generic bool
	var added []string
	for _, line := range s.lines(g.configuration...) {
		line, _, _ = strings.Cut(line, "#")
		switch words := strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune("+=\"' \t", r) }); {
		case len(words) == 0:
		case words[0] == g.variable:
			generic = slices.Contains(words, g.generic)
		case words[0] != "omit_drivers":
			added = append(added, words...)
		}
	}
	return generic || !slices.ContainsFunc(modules, func(m string) bool { return !slices.Contains(added, m) })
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
