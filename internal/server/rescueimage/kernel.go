package rescueimage

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/cpio"
)

var (
	// wantedModule matches the drivers of disks, wired networks and keyboards, the buses that they are on,
	// the checksums that they load by name, and drivers that a vendor has added.
	wantedModule = regexp.MustCompile(`^kernel/(` +
		`drivers/(ata|block|scsi|nvme/host|message/fusion|mmc|virtio|hv|pci/controller|usb/(host|storage)|input/serio)/|` +
		`drivers/net/((ethernet|phy|mdio|usb|bonding|hyperv|vmxnet3)/|virtio_net|xen-netfront)|net/8021q/|` +
		`drivers/hid/(usbhid/usbhid|hid-(generic|hyperv|cherry|logitech|microsoft|apple))|drivers/input/keyboard/atkbd|` +
		`(arch/x86/)?crypto/crc|fs/efivarfs/)|^(updates|extra|weak-updates)/`)
	// unwantedModule matches large modules among those that no rescue needs.
	unwantedModule = regexp.MustCompile(`/(mlxsw|prestera|drbd|zram|rbd|nvidia|amdgpu|zfs)`)
)

// kernel is an installed kernel.
type kernel struct{ root, version, image, modules string }

func findKernel(root, version string) (kernel, error) {
	installed := map[string]kernel{}
	for _, parent := range []string{"lib/modules", "usr/lib/modules"} {
		entries, _ := os.ReadDir(filepath.Join(root, parent)) // one of the two is enough
		for _, e := range entries {
			v := e.Name()
			k := kernel{root, v, firstFile(root, "boot/vmlinuz-"+v, parent+"/"+v+"/vmlinuz"), filepath.Join(root, parent, v)}
			if k.image != "" && firstFile(k.modules, "modules.dep") != "" {
				installed[v] = k
			}
		}
	}
	versions := slices.Sorted(maps.Keys(installed))
	if version == "" && len(versions) == 1 {
		version = versions[0]
	} else if version == "" {
		running, _ := os.ReadFile("/proc/sys/kernel/osrelease")
		version = strings.TrimSpace(string(running))
	}
	if k, ok := installed[version]; ok {
		return k, nil
	}
	hint := "install the distribution's kernel package, or name a system that has it with --root"
	if len(versions) > 0 {
		hint = "choose one of these with --kernel: " + strings.Join(versions, ", ")
	}
	return kernel{}, &redoubt.Error{Op: opBuild, Err: redoubt.NewRemoteError(fmt.Sprintf("%s has no kernel %s with its modules", root, version), redoubt.ErrNotFound, ErrKernel), Hint: hint}
}

// readsZstd reports whether the kernel is known to unpack such an initramfs.
func (k kernel) readsZstd() bool {
	config, _ := os.ReadFile(filepath.Join(k.root, "boot", "config-"+k.version))
	return strings.Contains(string(config), "\nCONFIG_RD_ZSTD=y")
}

// selectModules returns the wanted modules of a modules.dep, with all that they depend on.
func selectModules(dependencies string) (modules []string) {
	for line := range strings.Lines(dependencies) {
		if module, needs, _ := strings.Cut(line, ":"); wantedModule.MatchString(module) && !unwantedModule.MatchString(module) {
			modules = append(append(modules, module), strings.Fields(needs)...)
		}
	}
	slices.Sort(modules)
	return slices.Compact(modules)
}

// addDrivers adds the modules, their index, and as much of their firmware as is installed.
func (k kernel) addDrivers(ctx context.Context, a *cpio.Writer, r *Result) error {
	dependencies, err := os.ReadFile(filepath.Join(k.modules, "modules.dep"))
	if err != nil {
		return err
	}
	inImage := "lib/modules/" + k.version + "/"
	for _, index := range []string{"dep.bin", "alias.bin", "symbols.bin", "builtin.bin", "builtin.alias.bin", "softdep"} {
		if path := firstFile(k.modules, "modules."+index); path != "" {
			a.Copy(inImage+"modules."+index, path)
		}
	}
	var paths []string
	for _, module := range selectModules(string(dependencies)) {
		paths = append(paths, filepath.Join(k.modules, module))
		a.Copy(inImage+module, filepath.Join(k.modules, module))
	}
	if len(paths) == 0 {
		return nil
	}
	info, err := run(ctx, "modinfo", append([]string{"--"}, paths...)...)
	r.WithoutFirmware = k.addFirmware(a, info)
	return err
}

// addFirmware adds the files that the output of modinfo names. It returns the drivers that get none of theirs.
func (k kernel) addFirmware(a *cpio.Writer, modinfo string) (without []string) {
	var driver string
	found := map[string]bool{}
	for line := range strings.Lines(modinfo) {
		switch key, value, _ := strings.Cut(line, ":"); key {
		case "filename":
			driver, _, _ = strings.Cut(filepath.Base(value), ".ko")
		case "firmware":
			for _, suffix := range []string{"", ".xz", ".zst"} {
				file := strings.TrimSpace(value) + suffix
				path := firstFile(k.root, "lib/firmware/updates/"+file, "lib/firmware/"+k.version+"/"+file, "lib/firmware/"+file, "usr/lib/firmware/"+file)
				if path != "" && filepath.IsLocal(file) {
					a.Copy("lib/firmware/"+file, path)
					found[driver] = true
				}
			}
			without = append(without, driver)
		}
	}
	slices.Sort(without)
	return slices.DeleteFunc(slices.Compact(without), func(driver string) bool { return found[driver] })
}
