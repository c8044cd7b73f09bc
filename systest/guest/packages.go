package guest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/redoubt-dr/redoubt/systest/once"
)

// Cache returns the folder that keeps the packages between runs.
func Cache() (string, error) {
	dir, err := os.UserCacheDir()
	return filepath.Join(dir, "redoubt", "guest"), err
}

// ErrNoPackages means that the packages cannot be had on this host.
var ErrNoPackages = errors.New("the guest's Debian packages cannot be had")

// defaultPackages hold the programs of most guests.
var defaultPackages = []string{"busybox-static", "e2fsprogs", "lvm2", "mdadm", "nbd-client", "qemu-guest-agent", "xfsprogs"}

// fetch downloads and unpacks what a guest is made of, once, and returns the
// root of the unpacked tree. Remove the cache for newer packages.
func fetch(ctx context.Context, packages []string) (root string, err error) {
	cache, err := Cache()
	if err != nil {
		return "", err
	}
	root = filepath.Join(cache, strings.Join(packages, "+"))
	return root, once.Fill(root, func(dir string) error { return install(ctx, dir, packages) })
}

// install downloads the packages and unpacks them into root.
func install(ctx context.Context, root string, packages []string) error {
	for _, p := range []string{"apt-get", "apt-cache", "dpkg-deb"} {
		if _, err := exec.LookPath(p); err != nil {
			return fmt.Errorf("%w: %w", ErrNoPackages, err)
		}
	}
	debs := root + "-debs"
	defer os.RemoveAll(debs)
	if err := os.MkdirAll(filepath.Join(debs, "partial"), 0o755); err != nil {
		return err
	}
	if err := download(ctx, debs, packages); err != nil {
		if os.Geteuid() != 0 {
			return fmt.Errorf("%w: %w", ErrNoPackages, err)
		}
		_, uerr := run(ctx, debs, "apt-get", "update") // the lists may be older than the archive
		if uerr = errors.Join(uerr, download(ctx, debs, packages)); uerr != nil {
			return fmt.Errorf("%w: %w", ErrNoPackages, uerr)
		}
	}
	return unpack(ctx, debs, root)
}

// download gets the programs with all that they depend on, as for an empty host
// (whatever this one has), and the kernel alone.
func download(ctx context.Context, debs string, packages []string) error {
	status := filepath.Join(debs, "status")
	if err := os.WriteFile(status, nil, 0o644); err != nil {
		return err
	}
	install := []string{"apt-get", "install", "-y", "--download-only", "--no-install-recommends",
		"-o", "Dir::State::status=" + status, "-o", "Dir::Cache::archives=" + debs, "-o", "Debug::NoLocking=1", "-o", "APT::Sandbox::User="}
	if _, err := run(ctx, debs, append(install, packages...)...); err != nil {
		return err
	}
	out, err := run(ctx, debs, "apt-cache", "depends", "linux-image-cloud-amd64")
	if err != nil {
		return err
	}
	m := regexp.MustCompile(`Depends: (linux-image-\S+)`).FindStringSubmatch(out)
	if m == nil {
		return fmt.Errorf("apt-cache names no kernel:\n%s", out)
	}
	_, err = run(ctx, debs, "apt-get", "download", "-o", "APT::Sandbox::User=", m[1])
	return err
}

func unpack(ctx context.Context, debs, root string) error {
	all, err := filepath.Glob(filepath.Join(debs, "*.deb"))
	if err != nil {
		return err
	}
	for _, deb := range all {
		if _, err := run(ctx, debs, "dpkg-deb", "-x", deb, root); err != nil {
			return err
		}
	}
	return nil
}

func run(ctx context.Context, dir string, argv ...string) (string, error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "LC_ALL=C", "DEBIAN_FRONTEND=noninteractive")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(argv, " "), err, strings.TrimSpace(string(out)))
	}
	return string(out), nil
}
