package bootcheck

import (
	"context"
	"os"
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// fallbackLoader checks for the loader that a firmware without boot entries starts.
func (s Server) fallbackLoader() []Problem {
	if !s.Hardware.UEFI {
		return nil
	}
	arch, target := "x64", "amd64"
	if runtime.GOARCH == "arm64" {
		arch, target = "aa64", "arm64"
	}
	esp := s.System.ESP()
	fallback := esp + "/EFI/BOOT/BOOT" + strings.ToUpper(arch) + ".EFI"
	if esp == "" {
		return []Problem{{Kind: UEFILoader, Text: "cannot check the UEFI loader, because the EFI system partition is not mounted", Hint: "mount it at /boot/efi"}}
	} else if s.System.Has(fallback) {
		return nil
	}
	p := Problem{Kind: UEFILoader, Text: "the UEFI fallback loader " + fallback + " is missing, so the copy would stop in its firmware"}
	loaders := s.System.Glob(esp+"/EFI/*/grub"+arch+".efi", esp+"/EFI/*/systemd-boot"+arch+".efi")
	if len(loaders) > 1 {
		entry := strings.ToLower(strings.ReplaceAll(string(s.Hardware.BootEntry), "\x00", "")) // it has the path in UTF-16
		loaders = slices.DeleteFunc(loaders, func(l string) bool { return !strings.Contains(entry, `\`+strings.ToLower(path.Base(path.Dir(l)))+`\`) })
	}
	if len(loaders) != 1 {
		p.Hint = "install the boot loader there, for example with grub-install --removable"
		return []Problem{p}
	}
	// A copy of GRUB that is not upgraded stops working with the modules in /boot/grub.
	hasDebconf := s.System.Has("/var/lib/dpkg/info/grub-efi-" + target + ".templates")
	if p.Fix = "copy " + loaders[0] + " to " + fallback; hasDebconf {
		p.Fix += ", and have upgrades of GRUB renew it"
	}
	p.Apply = func(ctx context.Context) error {
		loader, err := os.ReadFile(s.System.Path(loaders[0]))
		if err == nil && hasDebconf {
			_, err = s.Run(ctx, "grub-efi-"+target+" grub2/force_efi_extra_removable boolean true\n", "debconf-set-selections")
		}
		if err == nil {
			err = vfs.MakeDir(vfs.OS, s.System.Path(path.Dir(fallback)), 1)
		}
		if err != nil {
			return err
		}
		return vfs.WriteAtomic(vfs.OS, s.System.Path(fallback), loader)
	}
	return []Problem{p}
}
