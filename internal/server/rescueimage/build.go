// Package rescueimage builds the bootable image in which package rescue runs: a distribution's kernel,
// an initramfs with its drivers and redoubtd, and GRUB for BIOS and UEFI, on a CD or a USB drive.
package rescueimage

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server/bootloader"
	"github.com/redoubt-dr/redoubt/internal/server/rescue"
)

const opBuild = "build the rescue image"

//go:embed grub.cfg
var grubConfig []byte

// Spec says what goes into an image.
type Spec struct {
	Root    string // the system that has the kernel, its modules and firmware, and the signed boot loaders
	Kernel  string // its version; empty selects the running kernel, or the only one in Root
	Daemon  string // the path of redoubtd
	TempDir string // where the image is assembled; empty selects the system's directory
	// SecureBoot makes it an error that Root has no signed boot loaders.
	SecureBoot bool
	Options    rescue.Options
}

// Result describes an image.
type Result struct {
	Kernel     string `json:"kernel"`
	Size       int64  `json:"size"`
	SecureBoot bool   `json:"secure_boot"` // it has the distribution's signed boot loaders
	// Revocations is the list that the image's shim stores in a firmware with Secure Boot, if that has an older one.
	Revocations bootloader.Revocations `json:"revocations,omitempty"`
	// WithoutFirmware are the drivers that may need firmware, of which none is installed.
	WithoutFirmware []string `json:"without_firmware,omitempty"`
}

// Build writes an image to w. It changes nothing but a temporary directory.
func Build(ctx context.Context, w io.Writer, s Spec) (r Result, _ error) {
	k, err := s.check(ctx)
	if err != nil {
		return r, err
	}
	shim, err := Shim(s.Root)
	if err != nil {
		return r, err
	}
	dir, err := os.MkdirTemp(s.TempDir, "redoubt-rescue-")
	if err != nil {
		return r, err
	}
	defer os.RemoveAll(dir)
	tree, iso := filepath.Join(dir, "tree"), filepath.Join(dir, "image.iso")
	err = errors.Join(put(tree, "boot/grub/grub.cfg", grubConfig), copyTo(tree, "boot/vmlinuz", k.image))
	if err == nil {
		err = writeInitramfs(ctx, filepath.Join(tree, "boot/initrd"), k, s, &r)
	}
	if err == nil {
		r.SecureBoot, err = addSignedLoaders(ctx, tree, s.Root)
	}
	if err == nil {
		_, err = run(ctx, mkrescue(), "--locales=", "--fonts=", "--themes=", "-o", iso, tree, "-volid", rescue.VolumeLabel)
	}
	if err != nil {
		return r, &redoubt.Error{Op: opBuild, Err: err, Hint: "the build needs to read the kernel and its modules, and 500 MiB of free space in " + filepath.Dir(dir)}
	}
	f, err := os.Open(iso)
	if err != nil {
		return r, err
	}
	defer f.Close()
	r.Kernel, r.Revocations = k.version, shim.Installs
	r.Size, err = io.Copy(w, f)
	return r, err
}

// ErrKernel means that Spec.Root has no usable kernel.
var ErrKernel = errors.New("no usable kernel")

// Check fails if a program that Build needs is missing, or the kernel cannot be read.
func Check(ctx context.Context, s Spec) error {
	_, err := s.check(ctx)
	return err
}

func (s Spec) check(ctx context.Context) (kernel, error) {
	if err := checkTools(ctx); err != nil {
		return kernel{}, err
	}
	k, err := findKernel(s.Root, s.Kernel)
	if err != nil {
		return k, err
	}
	for _, path := range []string{k.image, filepath.Join(k.modules, "modules.dep")} {
		f, err := os.Open(path)
		if err != nil {
			return k, &redoubt.Error{Op: opBuild, Err: redoubt.NewRemoteError("cannot read the kernel: "+err.Error(), err, ErrKernel), Hint: "run the command as root"}
		}
		f.Close()
	}
	if shim, _, _ := findSignedLoaders(s.Root); shim == "" && s.SecureBoot {
		return k, &redoubt.Error{Op: opBuild, Err: redoubt.NewRemoteError("the machine uses Secure Boot, and "+s.Root+" has no signed boot loaders", redoubt.ErrNotFound),
			Hint: "install " + SignedLoaderPackages}
	}
	return k, nil
}

// checkTools names all missing packages. Without its modules for a platform, GRUB would leave that out silently.
func checkTools(ctx context.Context) error {
	if runtime.GOARCH != "amd64" {
		return &redoubt.Error{Op: opBuild, Err: fmt.Errorf("rescue images exist only for x86-64: %w", redoubt.ErrInvalid), Hint: "build it on an x86-64 computer"}
	}
	applets, _ := run(ctx, "busybox", "--list")
	return missingPackages("/", strings.Fields(applets), func(name string) bool { return tool(name) != "" })
}

// missingPackages examines the system in root, which has these applets of busybox.
func missingPackages(root string, applets []string, has func(program string) bool) error {
	hasModule := func(name string) bool { return firstFile(root, "usr/lib/grub/"+name, "usr/share/grub2/"+name) != "" }
	installers := []string{"apt-get", "dnf", "zypper"}
	installer := max(0, slices.IndexFunc(installers, has))
	var missing []string
	for _, need := range []struct {
		found    bool
		packages [3]string // for each of the installers
	}{
		{slices.Contains(applets, "udhcpc"), [3]string{"busybox", "busybox", "busybox"}},
		{has("modprobe"), [3]string{"kmod", "kmod", "kmod"}},
		{has("xorriso"), [3]string{"xorriso", "xorriso", "xorriso"}},
		{has("mformat"), [3]string{"mtools", "mtools", "mtools"}},
		{has(mkrescue()), [3]string{"grub-common", "grub2-tools-extra", "grub2"}},
		{hasModule("i386-pc/boot_hybrid.img"), [3]string{"grub-pc-bin", "grub2-pc-modules", "grub2-i386-pc"}},
		{hasModule("x86_64-efi/kernel.img"), [3]string{"grub-efi-amd64-bin", "grub2-efi-x64-modules", "grub2-x86_64-efi"}},
	} {
		if !need.found {
			missing = append(missing, need.packages[installer])
		}
	}
	if missing == nil {
		return nil
	}
	packages := strings.Join(missing, " ")
	return &redoubt.Error{Op: opBuild, Err: redoubt.NewRemoteError("these packages are not installed: "+packages, redoubt.ErrNotFound), Hint: "run: " + installers[installer] + " install " + packages}
}

// SignedLoaderPackages names the packages that an image needs for Secure Boot.
const SignedLoaderPackages = "shim-signed and grub-efi-amd64-signed (Debian), shim-x64 and grub2-efi-x64-cdboot (RHEL), or shim (SUSE)"

// signedLoaders are the places of a shim and a GRUB that can start from a CD, and the name under which the shim looks for GRUB.
var signedLoaders = []struct{ shim, grub, name string }{
	{"usr/lib/shim/shimx64.efi.signed.latest", "usr/lib/grub/x86_64-efi-signed/gcdx64.efi.signed", "grubx64.efi"}, // Ubuntu
	{"usr/lib/shim/shimx64.efi.signed", "usr/lib/grub/x86_64-efi-signed/gcdx64.efi.signed", "grubx64.efi"},        // Debian
	{"boot/efi/EFI/*/shimx64.efi", "boot/efi/EFI/*/gcdx64.efi", "grubx64.efi"},                                    // RHEL
	{"usr/share/efi/x86_64/shim.efi", "usr/share/grub2/x86_64-efi/grub.efi", "grub.efi"},                          // SUSE
}

// findMenu is the configuration that the GRUB of RHEL or SUSE reads. Debian's searches for the same file by itself.
const findMenu = "search --file --set=root /.disk/info\nconfigfile /boot/grub/grub.cfg\n"

// chosenShim replaces the distribution's shim. An older one revokes fewer of the servers' boot loaders.
const chosenShim = "etc/redoubt/rescue-shim.efi"

// ChosenShimPath returns where an administrator can put another shim for the images that are built from root.
func ChosenShimPath(root string) string { return filepath.Join(root, chosenShim) }

// Shim describes the shim of the images that are built from root. It returns the zero Program if they have none.
func Shim(root string) (bootloader.Program, error) {
	path, _, _ := findSignedLoaders(root)
	if path == "" {
		return bootloader.Program{}, nil
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return bootloader.Program{}, &redoubt.Error{Op: opBuild, Err: err, Hint: "make the file readable"}
	}
	p, err := bootloader.ParseProgram(path, data)
	if path == ChosenShimPath(root) && (err != nil || !p.IsShim() || !p.Signed) {
		return p, &redoubt.Error{Op: opBuild, Err: redoubt.NewRemoteError(path+" is not a signed shim", redoubt.ErrInvalid),
			Hint: "replace it with the file shimx64.efi from a server's EFI system partition, or delete it"}
	}
	return p, nil
}

// findSignedLoaders returns the paths of the first of the signedLoaders that root has, or "".
func findSignedLoaders(root string) (shim, grub, name string) {
	system := os.DirFS(filepath.Clean(root))
	for _, l := range signedLoaders {
		shims, _ := fs.Glob(system, l.shim) // The patterns are valid.
		grubs, _ := fs.Glob(system, l.grub)
		if shims != nil && grubs != nil {
			if _, err := os.Lstat(ChosenShimPath(root)); err == nil { // A broken link must not select the newer shim.
				shims[0] = chosenShim
			}
			return filepath.Join(root, shims[0]), filepath.Join(root, grubs[0]), l.name
		}
	}
	return "", "", ""
}

func copySignedLoaders(tree, root string) (found bool, _ error) {
	shim, grub, name := findSignedLoaders(root)
	if shim == "" {
		return false, nil
	}
	return true, errors.Join(put(tree, ".disk/info", []byte(rescue.VolumeLabel)), put(tree, "efi/boot/grub.cfg", []byte(findMenu)),
		put(tree, "EFI/BOOT/grub.cfg", []byte(findMenu)), // On a CD, names are case-sensitive.
		copyTo(tree, "efi/boot/bootx64.efi", shim), copyTo(tree, "efi/boot/"+name, grub))
}

// addSignedLoaders replaces the EFI partition of grub-mkrescue, if root has signed boot loaders.
func addSignedLoaders(ctx context.Context, tree, root string) (added bool, err error) {
	if added, err = copySignedLoaders(tree, root); !added {
		return false, nil
	}
	partition := filepath.Join(tree, "efi.img")
	if err == nil {
		_, err = run(ctx, "mformat", "-C", "-T", "16384", "-h", "2", "-s", "32", "-i", partition, "::")
	}
	if err == nil {
		_, err = run(ctx, "mcopy", "-s", "-i", partition, filepath.Join(tree, "efi"), "::/")
	}
	return true, err
}

func mkrescue() string {
	if tool("grub2-mkrescue") != "" {
		return "grub2-mkrescue"
	}
	return "grub-mkrescue"
}

// tool returns the path of a program, or "".
func tool(name string) string {
	if path, err := exec.LookPath(name); err == nil {
		return path
	}
	return firstFile("/", "usr/sbin/"+name, "sbin/"+name)
}

func run(ctx context.Context, name string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, tool(name), args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", name, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), nil
}

// firstFile returns the path of the first of the files that dir has, or "".
func firstFile(dir string, names ...string) string {
	for _, name := range names {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil && info.Mode().IsRegular() {
			return filepath.Join(dir, name)
		}
	}
	return ""
}

func put(tree, name string, data []byte) error {
	path := filepath.Join(tree, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o644)
}

func copyTo(tree, name, from string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return put(tree, name, data)
}
