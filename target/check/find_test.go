package check

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/hook"
)

func TestShippedScriptsNeedNoConfiguration(t *testing.T) {
	folder := func(names ...string) hook.Dir {
		dir := t.TempDir()
		for _, name := range names {
			if err := errors.Join(os.Chmod(dir, 0o755), os.WriteFile(filepath.Join(dir, name), nil, 0o755)); err != nil {
				t.Fatal(err)
			}
		}
		return hook.Dir(dir)
	}
	shipped, own, other := folder("e2fsck"), folder("e2fsck"), folder("other")
	for configured, want := range map[hook.Dir]hook.Dir{"": shipped, other: shipped, own: own} {
		c := &Checker{o: Options{Scripts: configured, Shipped: shipped}}
		if s, err := c.findScript("e2fsck"); err != nil || filepath.Dir(s.Path) != string(want) {
			t.Errorf("with the folder %q: %v, %v; want the script in %s", configured, s, err, want)
		}
	}
	c := &Checker{o: Options{Shipped: shipped, Default: other}}
	if s, err := c.findScript("other"); err != nil || filepath.Dir(s.Path) != string(other) {
		t.Errorf("with a default folder: %v, %v", s, err)
	}
	if _, err := c.findScript("mine"); !errors.Is(err, redoubt.ErrState) || !strings.Contains(redoubt.Hint(err), string(other)+"/mine") {
		t.Errorf("a script that the default folder lacks: %v", err)
	}
	_, err := (&Checker{o: Options{Name: "t1", Shipped: shipped}}).findScript("mine")
	if !errors.Is(err, redoubt.ErrState) || !strings.Contains(err.Error(), "t1 has no directory of check scripts") {
		t.Errorf("without a folder: %v", err)
	}
}
