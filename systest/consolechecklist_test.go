package systest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
)

// TestConsoleChecklist gives console/web/e2e/checklist.ts a site that "site init" has just created,
// and three computers on which it can run the join commands that the console shows.
func TestConsoleChecklist(t *testing.T) {
	b := bareBed(t)
	t1 := b.site.Targets[0]
	out, err := b.setUp(t1, "site", "init")
	b.must(err)
	var created struct {
		RecoveryKey string `json:"recovery_key"`
	}
	b.must(errors.Join(json.Unmarshal([]byte(out), &created), t1.Start()))
	var viewer struct{ Token string }
	b.until(func() bool {
		out, err = b.site.Run(b.ctx, "--socket", t1.AdminSocket(), "--json", "token", "create", "--role", "viewer", "--name", "vera")
		return err == nil
	})
	b.must(json.Unmarshal([]byte(out), &viewer))
	_, err = b.site.Run(b.ctx, "join", viewer.Token, "--identity", b.dir+"/vera")
	b.must(err)

	bucket := s3test.Start(t)
	bucket.MakeBucket(t, "vault", true)
	webhook := inbox.Web(t, inbox.Options{})
	webhook.Set(inbox.Fail)
	control := httptest.NewServer(&newSiteControl{bed: b, webhook: webhook})
	defer control.Close()

	cmd := exec.CommandContext(b.ctx, "bash", "../scripts/console.sh", "test", "--config=e2e/checklist.config.ts")
	cmd.Env = append(os.Environ(), "SITE_BIN="+binDir, "SITE_DIR="+b.dir, "SITE_CONTROL="+control.URL,
		"SITE_OPERATOR="+b.localConsole("--socket", t1.AdminSocket()), "SITE_VIEWER="+b.localConsole("--server", t1.Addr, "--identity", b.dir+"/vera"),
		"SITE_RECOVERY_KEY="+created.RecoveryKey, "SITE_WEBHOOK="+webhook.Addr,
		"SITE_BUCKET="+bucket.URL+"/vault", "SITE_ACCESS_KEY="+s3test.AccessKey, "SITE_SECRET_KEY="+s3test.SecretKey)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	b.must(cmd.Run())

	if !slices.ContainsFunc(webhook.Accepted(), func(m inbox.Message) bool { return strings.Contains(m.Body, "Test message") }) {
		t.Errorf("the webhook has received no test message: %v", webhook.Attempts())
	}
	if len(bucket.Versions(t, "vault")) == 0 {
		t.Error("the bucket is empty")
	}
	for _, n := range b.site.Targets {
		n.Kill()
	}
	for _, n := range b.site.Targets {
		b.must(n.Start())
	}
	b.awaitChecklist("", "", b.site.Targets...)
}

// localConsole runs "redoubt console" until the test ends, and returns its sign-in link.
func (b *bed) localConsole(flags ...string) string {
	cmd := exec.CommandContext(b.ctx, filepath.Join(binDir, "redoubt"), append(flags, "--json", "console", "--no-browser")...)
	cmd.Stderr = b.Output()
	out, err := cmd.StdoutPipe()
	b.must(err)
	b.must(cmd.Start())
	b.Cleanup(func() { _ = cmd.Wait() }) // The end of the test's context has killed it.
	var link struct{ URL string }
	b.must(json.NewDecoder(out).Decode(&link))
	return link.URL
}

// newSiteControl does what a person does outside the browser.
type newSiteControl struct {
	*bed
	webhook *inbox.Inbox
}

// ServeHTTP serves /repair-webhook, and /COMPUTER with a join command as its body.
func (c *newSiteControl) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/repair-webhook" {
		c.webhook.Set(inbox.Accept)
		return
	}
	line, readErr := io.ReadAll(r.Body)
	n, err := c.site.Node(r.URL.Path[1:])
	if err = errors.Join(err, readErr); err == nil {
		err = c.join(r.Context(), n, string(line))
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// join runs a line in a shell, with the flags that let several daemons share one computer. It then
// starts the daemon, as systemd would.
func (c *newSiteControl) join(ctx context.Context, n *site.Node, line string) error {
	cmd := exec.CommandContext(ctx, "bash", "-c", `sudo() { exec "$@"; }; `+line+` "$@"`, "bash", "--name", n.Name, "--listen", n.Addr, "--config", n.Config(),
		"--identity", n.Dir+"/id", "--data-dir", n.Dir+"/data", "--run-dir", n.Dir+"/run")
	cmd.Env = append(os.Environ(), "PATH="+binDir+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	if n == c.site.Source { // The host has a disk to protect.
		dir := n.Dir + "/data/disks"
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/shop.img", ledgerText(4<<20), 0o600)); err != nil {
			return err
		}
	}
	return n.Start()
}
