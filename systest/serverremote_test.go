package systest

import (
	"fmt"
	"strings"
	"testing"
)

// A node protects and releases a server through the daemon in its real sandbox, once the server allows that.
func TestServerManagedFromTheSite(t *testing.T) {
	b := newServerBed(t, "6.1", false)
	const config, unit = "/etc/redoubt/redoubtd.yaml", "/etc/systemd/system/redoubt-server-boot.service"
	command := func(line string) []string {
		return append(strings.Fields(line), "--host", serverName, "--timeout", serverPatience.String())
	}
	says := func(succeeds bool, want, line string) {
		b.Helper()
		out, err := b.tryAtSite(command(line)...)
		if b.Logf("redoubt %s\n%s", line, out); (err == nil) != succeeds || !strings.Contains(out, want) {
			b.Fatalf("want %q: %v", want, err)
		}
	}
	configure := func(allowed bool, line string) {
		b.sh(line + " " + config + " && systemctl reload redoubtd")
		b.await("the server to answer the node", func() error {
			if out, err := b.tryAtSite(command("vm list --json")...); err != nil || strings.Contains(out, "source.allow_remote_protect") || !strings.Contains(out, `"unprotected"`) {
				return fmt.Errorf("%v: %s", err, out)
			}
			if out, err := b.tryAtSite(command("server release --dry-run")...); strings.Contains(out, "the server is not protected") != allowed {
				return fmt.Errorf("%v: %s", err, out)
			}
			return nil
		})
	}
	b.step("only disks are allowed", func() {
		configure(false, `sed -i 's/^source:/&\n  allow_remote_protect: true/'`)
		says(false, "set source.allow_remote_server", "server protect --yes")
	})
	b.step("preview", func() {
		configure(true, `sed -i 's/^source:/&\n  allow_remote_server: true/'`)
		says(false, "choose among sda", "server protect --dry-run --exclude sdz")
		says(false, "the server is not protected", "server release")
		says(false, "add --yes", "server protect")
		b.sh("test ! -e " + unit)
	})
	b.step("protect", func() {
		says(true, "the server is in group "+serverName, "server protect --yes --interval 2s")
		b.must(b.comparePoint())
	})
	b.step("release", func() {
		b.atSite("safeguards", "set", "--delay", "1h")
		says(true, "nothing was changed", "server release --dry-run")
		b.sh("test -e " + unit)
		point := b.awaitPoint()
		says(true, "no longer protected", "server release")
		b.sh("test ! -e " + unit + " && test ! -e /var/lib/redoubt/server.json && systemctl is-system-running")
		b.readPoint(point, "sda")
	})
	b.step("protect again", func() {
		says(false, "--group", "server protect --yes")
		says(true, "the server is in group second", "server protect --yes --group second")
	})
}
