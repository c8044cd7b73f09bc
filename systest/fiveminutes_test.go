package systest

import (
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"
)

// The first deployments of the README and the tutorial, typed as it is printed into four clean machines.
func TestFiveMinutes(t *testing.T) {
	for _, way := range []struct {
		name     string
		page     deploymentPage
		commands int
	}{{"through ssh", readme, 4}, {"by hand", tutorial, 9}} {
		t.Run(way.name, func(t *testing.T) {
			commands := firstDeployment(t, way.page)
			if len(commands) != way.commands {
				t.Errorf("the page has %d commands, want %d", len(commands), way.commands)
			}
			f := newFleet(t, "host1")
			host := f["host1"]
			sum := host.image("/srv/images/data.img")
			start := time.Now()
			f.typeIn(commands)
			f.recovers("host1", sum)
			t.Logf("%d commands and a test failover took %v", len(commands), time.Since(start).Round(time.Second))
			f["t1"].await("test $(redoubt node list | grep -cw active) = 3")

			f.atOnce(func(m packaged) error { return m.PowerOff(m.ctx) })
			f.atOnce(func(m packaged) error { return m.Boot(m.ctx) })
			for _, m := range f {
				m.await("systemctl is-active redoubtd")
			}
			f.recovers("host1", sum)
			group, disk := host.onlyDisk()
			if group != "shop" {
				t.Errorf("the README's group is %s, and the other pages call it shop", group)
			}
			f["t1"].do("redoubt policy dry-run /usr/share/doc/redoubt/packaging/policies/gold.yaml >/tmp/said 2>&1 && ! grep 'cannot run the check' /tmp/said")
			sum = host.image("/srv/later")
			host.do("nbdcopy --flush /srv/later '" + disk + "'")
			host.await("redoubt bookmark " + group + " later")
			f.recovers("host1", sum, "--at", "bookmark:later")
			f["t1"].await("redoubt status | grep -E '" + group + " +target +Protected +Normal'")

			// A purge keeps the recovery points, and therefore the key that decrypts them.
			f["t3"].says("dpkg --purge redoubt && test \"$(find /etc/redoubt -type f)\" = /etc/redoubt/identity/storage.key", "deleting /etc/redoubt/identity/authority-")
		})
	}
}

// typed is a command at a machine's prompt.
type typed struct{ machine, line string }

// deploymentPage is a section of the manual whose first code block sets up a site.
type deploymentPage struct{ path, heading string }

var (
	readme   = deploymentPage{"../README.md", "Five minutes to the first protected disk"}
	tutorial = deploymentPage{"../docs/start/tutorial.md", "1. Create the site and protect a disk"}
)

// firstDeployment returns the commands of that code block.
func firstDeployment(t *testing.T, page deploymentPage) (commands []typed) {
	text, err := os.ReadFile(page.path)
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## "+page.heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	parts := strings.Split(section, "```\n")
	if len(parts) < 3 {
		t.Fatalf("%s has no code block under %q", page.path, page.heading)
	}
	for line := range strings.Lines(parts[1]) {
		machine, command, ok := strings.Cut(line, "# ")
		if !ok {
			t.Fatalf("no prompt: %s", line)
		}
		commands = append(commands, typed{machine, strings.TrimSpace(command)})
	}
	return commands
}

// typeIn runs each command once, without a pause, in a folder with the packages. As a
// reader would, it takes the tokens from what "site init" prints.
func (f fleet) typeIn(commands []typed) {
	fill := []string{"amd64", runtime.GOARCH}
	for _, c := range commands {
		m := f[c.machine]
		if _, err := os.Stat(m.Path("/srv/new")); err != nil {
			m.build("1.0.1", "new")
		}
		out := m.do("cd /srv/new && " + strings.NewReplacer(fill...).Replace(c.line))
		m.t.Logf("%s# %s\n%s", c.machine, c.line, out)
		if joins := regexp.MustCompile(`redoubt join (\S+)`).FindAllStringSubmatch(out, -1); len(joins) == 2 {
			fill = append(fill, "NODE-TOKEN", joins[0][1], "HOST-TOKEN", joins[1][1])
		}
	}
}
