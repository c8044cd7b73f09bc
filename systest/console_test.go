package systest

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
)

var playwrightArgs = flag.String("console.args", "--project=specs", "arguments of `playwright test`")

// TestConsole runs the specs of console/web/e2e in Chromium. The screenshots show the guided demo's site.
// Those that fail leave a trace in console/web/test-results.
func TestConsole(t *testing.T) {
	open := openShowcase
	if strings.Contains(*playwrightArgs, "--project=screenshots") {
		open = openGuided
	}
	runPlaywright(t, open(t), strings.Fields(*playwrightArgs)...)
}

// TestConsoleTour does the guided tasks. The spec itself runs `redoubt demo --console`, without root.
func TestConsoleTour(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "bash", "../scripts/console.sh", "test", "--config=e2e/tour.config.ts")
	cmd.Env = append(os.Environ(), "SITE_BIN="+binDir)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
}

// TestConsoleWithSafeguards has a site of its own, because locks, keys and approvers change a site for good.
func TestConsoleWithSafeguards(t *testing.T) {
	server := s3test.Start(t)
	server.MakeBucket(t, "vault", true)
	t.Setenv("SITE_BUCKET", server.URL+"/vault")
	t.Setenv("AWS_ACCESS_KEY_ID", s3test.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", s3test.SecretKey)
	t.Setenv("AWS_SESSION_TOKEN", "")
	runPlaywright(t, openShowcase(t), "--config=e2e/safeguards.config.ts")
}

func runPlaywright(t *testing.T, s *demo.Showcase, args ...string) {
	control := httptest.NewServer(&siteControl{site: s})
	defer control.Close()

	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"../scripts/console.sh", "test"}, args...)...)
	cmd.Env = append(os.Environ(), "SITE_BIN="+binDir, "SITE_DIR="+s.Dir, "SITE_CONSOLE=http://"+s.Targets[0].Console, "SITE_CONTROL="+control.URL)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
}

func openShowcase(t *testing.T) *demo.Showcase {
	s, err := demo.OpenShowcase(t.Context(), demo.Options{BinDir: binDir, Seed: newSeed(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	t.Cleanup((&bed{T: t, dir: s.Dir, site: s.Site}).end)
	return s
}

func openGuided(t *testing.T) *demo.Showcase {
	g, err := demo.OpenGuided(t.Context(), demo.Options{BinDir: binDir, Seed: newSeed(t), Out: t.Output()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Close)
	return g.Showcase
}

// siteControl does for a spec what no command does; see console/web/e2e/site.ts.
type siteControl struct {
	mu   sync.Mutex
	site *demo.Showcase
}

func (c *siteControl) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.do(r); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// encrypt overwrites the start of a group's disk with ciphertext.
func (c *siteControl) encrypt(ctx context.Context, group string, mebibytes int) error {
	disk, err := oracle.Dial(ctx, filepath.Join(c.site.Source.Dir, "run", group+".sock"), "data")
	if err != nil {
		return err
	}
	keys, data := newKeyStream(), ledgerText(redoubt.MaxWriteData)
	for off := 0; off < mebibytes<<20 && err == nil; off += len(data) {
		keys.XORKeyStream(data, data)
		err = disk.Write(data, uint64(off), false)
	}
	return errors.Join(err, disk.Flush(), disk.Close())
}

func (c *siteControl) do(r *http.Request) error {
	var q struct {
		Name  string
		Count int
	}
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		return err
	}
	switch r.URL.Path {
	case "/protect":
		return c.site.Protect(r.Context(), q.Name)
	case "/write":
		return c.site.Write(r.Context(), q.Name, q.Count)
	case "/encrypt":
		return c.encrypt(r.Context(), q.Name, q.Count)
	}
	n, err := c.site.Node(q.Name)
	if err != nil {
		return err
	}
	if r.URL.Path == "/kill" {
		n.Kill()
		return nil
	}
	if err := n.Start(); err != nil {
		return err
	}
	_, err = c.site.Wait(r.Context(), n, 4*patience, "its return", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		led := n == c.site.Source || n == c.site.Relay
		for _, member := range st.Cluster {
			led = led || member.Leader
			if process, err := c.site.Node(member.Id); err == nil && process.Alive() && !member.Alive {
				return fmt.Errorf("%s is silent", member.Id)
			}
		}
		if !led {
			return fmt.Errorf("%s knows no leader", n.Name)
		}
		return nil
	})
	return err
}
