package daemon

import (
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// Who copied the configuration must not be told to make a second t1.
func TestCertificateOfAnotherNode(t *testing.T) {
	dir := t.TempDir()
	if err := pki.InitCA(dir+"/ca", "test", time.Hour); err != nil {
		t.Fatal(err)
	}
	if err := pki.Issue(dir+"/ca", dir+"/t2", pki.Identity{Role: pki.RoleTarget, Name: "t2"}, nil, time.Hour); err != nil {
		t.Fatal(err)
	}
	_, err := loadIdentity(&config.Config{Name: "t1", Identity: dir + "/t2", Target: &config.Target{}})
	if h := redoubt.Hint(err); !strings.Contains(h, "set name: t2") || !strings.Contains(h, "--name t1") {
		t.Errorf("hint %q", h)
	}
	_, err = loadIdentity(&config.Config{Name: "t2", Identity: dir + "/t2", Source: &config.Source{}})
	if h := redoubt.Hint(err); strings.Contains(h, "set name") || !strings.Contains(h, "--role source --name t2") {
		t.Errorf("of another role: hint %q", h)
	}
}
