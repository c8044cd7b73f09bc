package filerestore

import (
	"errors"
	"fmt"
	"os"
	"path"
	"regexp"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

func TestReplacedRestoreDirectoryIsRefused(t *testing.T) {
	for name, replace := range map[string]func(dir string) error{
		"open to the group": func(dir string) error { return errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o710)) },
		"open to all":       func(dir string) error { return errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o701)) },
		"another owner":     func(dir string) error { return errors.Join(os.Mkdir(dir, 0o700), os.Chown(dir, os.Geteuid()+1, -1)) },
		"symbolic link":     func(dir string) error { return os.Symlink(dir+".old", dir) },
	} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			top, err := os.Open(t.TempDir())
			must(err)
			info, err := os.ReadFile(fmt.Sprint("/proc/self/fdinfo/", top.Fd()))
			must(err)
			id := regexp.MustCompile(`mnt_id:\t(\d+)`).FindSubmatch(info)[1]
			p := &Place{Dir: top, mount: mount{Mount: sysfs.Mount{ID: string(id), Point: top.Name()}}}
			dir, err := p.newPrivateDir()
			must(err)
			defer p.Dir.Close()
			must(errors.Join(dir.Close(), os.Rename(dir.Name(), dir.Name()+".old")))
			if err = replace(dir.Name()); errors.Is(err, os.ErrPermission) {
				t.Skip("only root can change the owner")
			}
			must(err)
			if _, err := p.openPrivateDir(path.Base(dir.Name())); !errors.Is(err, redoubt.ErrState) {
				t.Errorf("opening the replaced directory returned %v", err)
			}
		})
	}
}
