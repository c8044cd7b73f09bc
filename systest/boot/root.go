package boot

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/redoubt-dr/redoubt/systest/once"
)

// ErrNoSystem means that this host cannot boot one.
var ErrNoSystem = errors.New("no system can be booted here")

// packages are what a node of the secondary site has, beside systemd, what a push
// installation meets, what a host with physical disks has, the usual ways to set up a network, and
// what installs from a repository.
const packages = "systemd,systemd-sysv,dbus,iproute2,mount,e2fsprogs,libnbd-bin,fuse3,qemu-system-x86,openssh-server,sudo,rpm,udev,lvm2,ifupdown,network-manager,curl,dnf"

// Root installs Debian into the user's cache folder, once, and returns its root,
// which nobody writes to. Remove the folder for newer packages.
func Root(ctx context.Context) (string, error) {
	return RootWith(ctx, packages, `--customize-hook=chroot "$1" systemctl disable networking NetworkManager`)
}

// RootWith is like Root for other packages, separated by commas, and further options of mmdebstrap.
func RootWith(ctx context.Context, packages string, options ...string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	root := filepath.Join(cache, "redoubt", "boot", fmt.Sprintf("root-%08x", crc32.ChecksumIEEE([]byte(packages))))
	return root, once.Fill(root, func(dir string) error {
		argv := append([]string{"mmdebstrap", "--variant=minbase", "--include=" + packages, `--aptopt=APT::Install-Recommends "false"`}, options...)
		if err := run(ctx, append(argv, "bookworm", dir)...); err != nil {
			return fmt.Errorf("%w: %w", ErrNoSystem, err)
		}
		return nil
	})
}

func run(ctx context.Context, argv ...string) error {
	out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(argv, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
