package guest

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/redoubt-dr/redoubt/systest/once"
)

// SuperminEnv returns the environment variables with which libguestfs builds its appliance from the
// guests' kernel, so that none has to be installed on this host. supermin still needs /lib/modules to exist.
func SuperminEnv(ctx context.Context) (map[string]string, error) {
	root, err := fetch(ctx, defaultPackages)
	if err != nil {
		return nil, err
	}
	kernels, _ := filepath.Glob(filepath.Join(root, "boot", "vmlinuz-*"))
	if len(kernels) == 0 {
		return nil, fmt.Errorf("%s has no kernel", root)
	}
	version := strings.TrimPrefix(filepath.Base(kernels[0]), "vmlinuz-")
	indexed := filepath.Join(filepath.Dir(root), "modules-"+version)
	err = once.Fill(indexed, func(dir string) error {
		_, err := run(ctx, dir, "sh", "-ec", `mkdir lib; cp -al "$0/lib/modules" lib/; PATH=$PATH:/usr/sbin:/sbin depmod -b . "$1"`, root, version)
		return err
	})
	if err != nil {
		return nil, err
	}
	return map[string]string{"SUPERMIN_KERNEL": kernels[0], "SUPERMIN_MODULES": filepath.Join(indexed, "lib", "modules", version)}, nil
}
