package guest

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Contents is what an initramfs has beside busybox.
type Contents struct {
	Init     []byte            // the first process
	Modules  []string          // the file /modules lists them, behind those that they need
	Programs []string          // of the packages, such as sbin/mke2fs
	Files    map[string]string // path in the guest: path on this host
}

// Image makes an initramfs at path and returns the kernel's path. The error wraps
// ErrNoPackages as that of Boot.
func Image(ctx context.Context, path string, c Contents) (kernel string, err error) {
	root, err := fetch(ctx)
	if err != nil {
		return "", err
	}
	kernel, mods, err := modules(root, c.Modules...)
	if err != nil {
		return "", err
	}
	files := map[string]string{}
	maps.Copy(files, c.Files)
	for _, m := range mods {
		files[m] = filepath.Join(root, m)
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
	c := &cpio{w: out}
	dirs := map[string]bool{"proc": true, "sys": true, "dev": true, "tmp": true, "mnt": true}
	for _, to := range slices.Sorted(maps.Keys(files)) {
		for d := filepath.Dir(to); d != "."; d = filepath.Dir(d) {
			dirs[d] = true
		}
	}
	for _, d := range slices.Sorted(maps.Keys(dirs)) { // parents sort before children
		c.add(d, modeDir, nil)
	}
	c.add("init", modeFile, init)
	c.add("modules", modeFile, []byte(mods))
	for _, to := range slices.Sorted(maps.Keys(files)) {
		b, err := os.ReadFile(files[to])
		if err != nil {
			return err
		}
		c.add(to, modeFile, b)
	}
	return errors.Join(c.close(), out.Close())
}
