package rescueimage

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/cpio"
)

// systemWith returns a directory with these files, each of which contains its name.
func systemWith(t *testing.T, files ...string) string {
	root := t.TempDir()
	for _, name := range files {
		if err := put(root, name, []byte(name)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestPackagesOfSUSE(t *testing.T) {
	has := func(program string) bool { return program != "apt-get" && program != "dnf" }
	err := missingPackages(systemWith(t, "usr/share/grub2/i386-pc/boot_hybrid.img"), []string{"udhcpc"}, has)
	if !errors.Is(err, redoubt.ErrNotFound) || redoubt.Hint(err) != "run: zypper install grub2-x86_64-efi" {
		t.Error(err, redoubt.Hint(err))
	}
}

func TestSignedLoaders(t *testing.T) {
	for _, c := range []struct{ shim, grub, name string }{
		{"usr/lib/shim/shimx64.efi.signed", "usr/lib/grub/x86_64-efi-signed/gcdx64.efi.signed", "grubx64.efi"},
		{"boot/efi/EFI/rocky/shimx64.efi", "boot/efi/EFI/rocky/gcdx64.efi", "grubx64.efi"},
		{"usr/share/efi/x86_64/shim.efi", "usr/share/grub2/x86_64-efi/grub.efi", "grub.efi"},
	} {
		tree := t.TempDir()
		if found, _ := copySignedLoaders(tree, systemWith(t, c.shim)); found {
			t.Errorf("%s was used without GRUB", c.shim)
		}
		found, err := copySignedLoaders(tree, systemWith(t, c.shim, c.grub))
		if got, _ := os.ReadFile(filepath.Join(tree, "efi/boot", c.name)); !found || err != nil || string(got) != c.grub {
			t.Errorf("%s: %t, %v, %q", c.shim, found, err, got)
		}
	}
}

func TestCheckRequiresSignedLoadersForSecureBoot(t *testing.T) {
	if checkTools(t.Context()) != nil {
		t.Skip("the tools are not installed")
	}
	spec := Spec{Root: systemWith(t, "boot/vmlinuz-1", "lib/modules/1/modules.dep")}
	if err := Check(t.Context(), spec); err != nil {
		t.Error(err)
	}
	if spec.SecureBoot = true; !strings.Contains(redoubt.Hint(Check(t.Context(), spec)), "shim-signed") {
		t.Error("the missing packages are not named")
	}
}

func TestDriversWithoutFirmwareAreNamed(t *testing.T) {
	k := kernel{root: systemWith(t, "lib/firmware/tigon/tg3.bin.xz")}
	got := k.addFirmware(cpio.NewWriter(io.Discard), `filename:       /lib/modules/1/kernel/bnx2.ko.xz
firmware:       bnx2/bnx2-rv2p-09ax-6.0.17.fw
firmware:       bnx2/bnx2-mips-09-6.2.1b.fw
filename:       /lib/modules/1/kernel/e1000.ko.xz
license:        GPL v2
filename:       /lib/modules/1/kernel/tg3.ko.xz
firmware:       tigon/tg3_tso5.bin
firmware:       tigon/tg3.bin
`)
	if !slices.Equal(got, []string{"bnx2"}) {
		t.Error(got)
	}
}

func TestModprobeCanLoadModulesOnDemand(t *testing.T) {
	if !strings.Contains(string(initScript), "\necho /sbin/modprobe >/proc/sys/kernel/modprobe\n") {
		t.Error("the kernel is not told where modprobe is")
	}
	if libraries, _ := filepath.Glob("/lib/*/liblzma.so.5"); libraries == nil {
		t.Skip("liblzma is not installed")
	}
	var image bytes.Buffer // Like kmod 34, true is not linked with liblzma.
	if err := addProgram(t.Context(), cpio.NewWriter(&image), "sbin/modprobe", tool("true"), moduleDecompressors...); err != nil || !bytes.Contains(image.Bytes(), []byte("/liblzma.so.5\x00")) {
		t.Error("the image lacks liblzma:", err)
	}
}
