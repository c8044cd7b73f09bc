package guest

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/base/cpio"
)

// Contents is what an initramfs has beside busybox.
type Contents struct {
	Init     []byte            // the first process
	Modules  []string          // the file /modules lists them, behind those that they need
	Programs []string          // of the packages, such as sbin/mke2fs, or their udev rules
	Files    map[string]string // path in the guest: path on this host
	Kernel   string            // an unpacked kernel package; by default, the cloud kernel of this Debian release

	packages []string
}

// Image makes an initramfs at path and returns the kernel's path. The error wraps
// ErrNoPackages as that of Boot.
func Image(ctx context.Context, path string, c Contents) (kernel string, err error) {
	if c.packages == nil {
		c.packages = defaultPackages
	}
	root, err := fetch(ctx, c.packages)
	if err != nil {
		return "", err
	}
	c.Kernel = cmp.Or(c.Kernel, root)
	kernel, mods, err := modules(c.Kernel, c.Modules...)
	if err != nil {
		return "", err
	}
	files := map[string]string{}
	maps.Copy(files, c.Files)
	for _, m := range mods {
		files[m] = filepath.Join(c.Kernel, m)
	}
	for _, p := range append([]string{"bin/busybox"}, c.Programs...) {
		if err := program(files, root, p); err != nil {
			return "", err
		}
	}
	return kernel, write(path, files, c.Init, strings.Join(mods, "\n")+"\n")
}

// program adds a program with its libraries; the loader's path is fixed in it.
func program(files map[string]string, root, name string) error {
	p, err := firstOf(root, name, "usr/"+name)
	if err != nil {
		return err
	}
	if filepath.Ext(p) == ".rules" {
		files[name] = filepath.Join(root, p)
		return nil
	}
	all, err := needs(root, p)
	if err != nil {
		return err
	}
	for _, f := range all {
		to := filepath.Join("lib/x86_64-linux-gnu", filepath.Base(f))
		if f == p {
			to = name
		} else if strings.HasPrefix(filepath.Base(f), "ld-linux") {
			to = filepath.Join("lib64", filepath.Base(f))
		}
		files[to] = filepath.Join(root, f)
	}
	return nil
}

func write(path string, files map[string]string, init []byte, mods string) error {
	out, err := os.Create(path)
	if err != nil {
		return err
	}
	defer out.Close()
	c := cpio.NewWriter(out)
	for _, d := range []string{"proc", "sys", "dev", "tmp", "mnt"} {
		c.Dir(d)
	}
	c.File("init", init)
	c.File("modules", []byte(mods))
	for _, to := range slices.Sorted(maps.Keys(files)) {
		b, err := readFile(files[to])
		if err != nil {
			return err
		}
		c.File(to, b)
	}
	return errors.Join(c.Close(), out.Close())
}
