package systest

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo"
)

var playwrightArgs = flag.String("console.args", "--project=specs", "arguments of `playwright test`")

// TestConsole runs the specs of console/web/e2e in Chromium, on the site of `redoubt demo --console`.
// Those that fail leave a trace in console/web/test-results.
func TestConsole(t *testing.T) {
	s := openShowcase(t)
	control := httptest.NewServer(&siteControl{site: s})
	defer control.Close()

	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"../scripts/console.sh", "test"}, strings.Fields(*playwrightArgs)...)...)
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
