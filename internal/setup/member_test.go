package setup

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/enrol"
)

// A second run takes its settings from the first run's files, and refuses flags that contradict them.
func TestCreateSiteCanBeRepeated(t *testing.T) {
	dir := t.TempDir()
	run := func(m Member) (Member, error) {
		m.Role, m.ConfigPath, m.Identity = pki.RoleTarget, filepath.Join(dir, "redoubtd.yaml"), filepath.Join(dir, "identity")
		m.UsageError = func(_, format string, v ...any) error { return fmt.Errorf(format, v...) }
		if err := m.Prepare(enrol.Token{}); err != nil {
			return m, err
		}
		created := m.CreateSite("")
		_, err := m.WriteConfig()
		return m, errors.Join(created, err)
	}
	if _, err := run(Member{Name: "t1", Advertise: "127.0.0.1", DataDir: filepath.Join(dir, "data")}); err != nil {
		t.Fatal(err)
	}
	for _, flags := range []Member{{}, {Name: "t1", Advertise: "127.0.0.1"}} {
		if m, err := run(flags); err != nil || m.Name != "t1" || m.Advertise != "127.0.0.1:7700" {
			t.Errorf("with %+v: got %s at %s, %v", flags, m.Name, m.Advertise, err)
		}
	}
	if _, err := run(Member{Name: "t2"}); err == nil || !strings.Contains(err.Error(), "--name differs from the value t1") {
		t.Errorf("with another name: %v", err)
	}
}
