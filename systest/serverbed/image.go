// Package serverbed runs a Debian server in emulated QEMU, on hardware like VMware's. The server has
// systemd, GRUB for BIOS and UEFI, root and swap on LVM, a static address and PostgreSQL. Its
// initramfs has no virtio drivers, so a copy does not boot at a runner until Redoubt has added them.
package serverbed

import (
	"context"
	_ "embed"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/redoubt-dr/redoubt/systest/once"
)

// The server's name, and the layout of its disk.
const (
	Name     = "srv1"
	DiskSize = 576 << 20

	SwapOffset = (11 + 480) << 20
	SwapSize   = 16 << 20
	// RawVolume, in /dev, is a logical volume full of zeros.
	RawVolume = "vg/raw"
	RawOffset = SwapOffset + SwapSize
	RawSize   = 64 << 20
)

var (
	//go:embed tree.sh
	treeScript string
	//go:embed image.sh
	imageScript string
	//go:embed install.sh
	installScript string
)

// image returns a folder with disk, vars and kernel. Remove the cache for newer packages.
func image(ctx context.Context, kernel string) (string, error) {
	tree, err := cached(ctx, "tree", treeScript)
	if err != nil {
		return "", err
	}
	return cached(ctx, "image-"+kernel, imageScript, tree, kernel, installScript)
}

// cached returns a folder in the user's cache that the script has filled.
func cached(ctx context.Context, name, script string, args ...string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "redoubt", "server", fmt.Sprintf("%s-%08x", name, crc32.ChecksumIEEE(fmt.Append(nil, script, args))))
	return dir, once.Fill(dir, func(empty string) error {
		cmd := exec.CommandContext(ctx, "unshare", append([]string{"--mount", "bash", "-c", script, name}, args...)...)
		cmd.Dir = empty
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("build the server's %s: %w\n%s", name, err, out)
		}
		return nil
	})
}
