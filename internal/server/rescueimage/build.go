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
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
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
	Options rescue.Options
}

// Result describes an image.
type Result struct {
	Kernel     string `json:"kernel"`
	Size       int64  `json:"size"`
	SecureBoot bool   `json:"secure_boot"` // it has the distribution's signed boot loaders
}

// Build writes an image to w. It changes nothing but a temporary directory.
func Build(ctx context.Context, w io.Writer, s Spec) (r Result, _ error) {
	if err := checkTools(ctx); err != nil {
		return r, err
	}
	k, err := findKernel(s.Root, s.Kernel)
	if err != nil {
		return r, err
	}
	dir, err := os.MkdirTemp("", "redoubt-rescue-")
	if err != nil {
		return r, err
	}
	defer os.RemoveAll(dir)
	tree, iso := filepath.Join(dir, "tree"), filepath.Join(dir, "image.iso")
	err = errors.Join(put(tree, "boot/grub/grub.cfg", grubConfig), copyTo(tree, "boot/vmlinuz", k.image))
	if err == nil {
		err = writeInitramfs(ctx, filepath.Join(tree, "boot/initrd"), k, s)
	}
	if err == nil {
		r.SecureBoot, err = addSignedLoaders(ctx, tree, s.Root)
	}
	if err == nil {
		_, err = run(ctx, mkrescue(), "--locales=", "--fonts=", "--themes=", "-o", iso, tree, "-volid", rescue.VolumeLabel)
	}
	if err != nil {
		return r, &redoubt.Error{Op: opBuild, Err: err, Hint: "run the command as root, with 500 MiB free in " + os.TempDir()}
	}
	f, err := os.Open(iso)
	if err != nil {
		return r, err
	}
	defer f.Close()
	r.Kernel = k.version
	r.Size, err = io.Copy(w, f)
	return r, err
}

// checkTools names all missing packages. Without its modules for a platform, GRUB would leave that out silently.
func checkTools(ctx context.Context) error {
	if runtime.GOARCH != "amd64" {
		return &redoubt.Error{Op: opBuild, Err: fmt.Errorf("rescue images exist only for x86-64: %w", redoubt.ErrInvalid), Hint: "build it on an x86-64 computer"}
	}
	applets, _ := run(ctx, "busybox", "--list")
	var deb, rpm []string
	for _, need := range []struct {
		found    bool
		deb, rpm string
	}{
		{slices.Contains(strings.Fields(applets), "udhcpc"), "busybox", "busybox"},
		{tool("modprobe") != "", "kmod", "kmod"},
		{tool("xorriso") != "", "xorriso", "xorriso"},
		{tool("mformat") != "", "mtools", "mtools"},
		{tool(mkrescue()) != "", "grub-common", "grub2-tools-extra"},
		{firstFile("/usr/lib/grub", "i386-pc/boot_hybrid.img") != "", "grub-pc-bin", "grub2-pc-modules"},
		{firstFile("/usr/lib/grub", "x86_64-efi/kernel.img") != "", "grub-efi-amd64-bin", "grub2-efi-x64-modules"},
	} {
		if !need.found {
			deb, rpm = append(deb, need.deb), append(rpm, need.rpm)
		}
	}
	if len(deb) == 0 {
		return nil
	}
	install, packages := "apt-get", strings.Join(deb, " ")
	if tool("dnf") != "" {
		install, packages = "dnf", strings.Join(rpm, " ")
	}
	return &redoubt.Error{Op: opBuild, Err: redoubt.NewRemoteError("these packages are not installed: "+packages, redoubt.ErrNotFound), Hint: "run: " + install + " install " + packages}
}

// addSignedLoaders replaces the EFI partition of grub-mkrescue, if root has the shim and the GRUB for CDs
// of Debian or Ubuntu. That GRUB finds its medium by the file /.disk/info.
func addSignedLoaders(ctx context.Context, tree, root string) (added bool, err error) {
	shim := firstFile(root, "usr/lib/shim/shimx64.efi.signed.latest", "usr/lib/shim/shimx64.efi.signed")
	grub := firstFile(root, "usr/lib/grub/x86_64-efi-signed/gcdx64.efi.signed")
	if shim == "" || grub == "" {
		return false, nil
	}
	partition := filepath.Join(tree, "efi.img")
	err = errors.Join(put(tree, ".disk/info", []byte(rescue.VolumeLabel)), copyTo(tree, "efi/boot/bootx64.efi", shim), copyTo(tree, "efi/boot/grubx64.efi", grub))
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
