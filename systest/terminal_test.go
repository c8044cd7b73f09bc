package systest

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// terminal runs programs on a pseudo-terminal, with redoubt in the PATH and connected to one daemon.
type terminal struct {
	*bed
	node    *site.Node
	columns uint16
	env     []string
}

func (t terminal) with(env ...string) terminal {
	t.env = slices.Concat(t.env, env)
	return t
}

func (t terminal) command(program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.ctx, program, args...)
	cmd.Dir = t.dir
	cmd.Env = append([]string{coverDir, "PATH=" + binDir + ":/usr/bin:/bin", "HOME=" + t.dir, "TERM=xterm", "REDOUBT_SERVER=unix:" + t.node.AdminSocket()}, t.env...)
	return cmd
}

// run types keys into the program, and returns all that it displays.
func (t terminal) run(keys, program string, args ...string) string {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	t.must(err)
	defer master.Close()
	fd := int(master.Fd())
	t.must(unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	t.must(unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 50, Col: t.columns}))
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	t.must(err)
	slave, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	t.must(err)
	cmd := t.command(program, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = slave, slave, slave
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	t.must(cmd.Start())
	t.must(slave.Close())
	_, err = master.WriteString(keys)
	t.must(err)
	shown, _ := io.ReadAll(master) // it ends with EIO when the program has exited
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, err, shown)
	}
	return strings.ReplaceAll(string(shown), "\r\n", "\n")
}

func (t terminal) redoubt(args ...string) string {
	t.Helper()
	return t.run("", filepath.Join(binDir, "redoubt"), args...)
}

func (t terminal) piped(args ...string) string {
	t.Helper()
	out, err := t.command(filepath.Join(binDir, "redoubt"), args...).Output()
	t.must(err)
	return string(out)
}

var (
	escapeSequence = regexp.MustCompile(`\x1b\[[0-9;]*[A-Za-z]`)
	rfc3339        = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d+)?)?Z`)
)

func TestTerminal(t *testing.T) {
	longDisk, longGroup, longBookmark := "disk-"+strings.Repeat("d", 30), "group-"+strings.Repeat("g", 30), strings.Repeat("b", 64)
	b := newBedWith(t, site.Options{}, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: longDisk, Size: 4 << 20})
	image := filepath.Join(b.dir, "second.img")
	b.must(site.MakeRaw(image, 1<<20, 1))
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "group", "create", longGroup, image))
	node := terminal{bed: b, node: b.site.Targets[0], columns: 80}
	host := terminal{bed: b, node: b.site.Source, columns: 80}
	host.piped("bookmark", groupName, longBookmark)
	host.piped("bookmark", groupName, "yesterday")
	b.wait(node.node, "the bookmarks and the second group", func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		if out := node.piped("points", groupName, "--bookmarks") + node.piped("group", "list"); !strings.Contains(out, "yesterday") || !strings.Contains(out, longGroup) {
			return fmt.Errorf("the node lists %s", out)
		}
		return nil
	})
	node.piped("failover", "test", groupName)

	tablesFit(node, map[string]string{
		"status": longGroup, "status --watch --count 1": longGroup, "node list": "t2", "points g": longBookmark, "points g --bookmarks": longBookmark,
		"disk list": longDisk, "export list": "test-t1-1", "job list": "JOB", "retention show g": "TIER",
	})
	tablesFit(host, map[string]string{"status": longGroup, "status --watch --count 1": "g/" + longDisk, "disk list": "socket=", "config show": "KEY"})
	wideTerminal := node
	wideTerminal.columns = 200
	for _, out := range []string{node.redoubt("node", "list", "--wide"), wideTerminal.redoubt("node", "list"), node.piped("node", "list")} {
		if head, _, _ := strings.Cut(out, "\n"); !strings.Contains(head, "RAFT INDEX") {
			t.Errorf("a column is missing:\n%s", out)
		}
	}

	if out := node.redoubt("status"); !regexp.MustCompile(`\x1b\[[0-9;]+m(Normal|Warning)\x1b\[0m`).MatchString(out) {
		t.Errorf("health has no colour:\n%q", out)
	}
	for _, out := range []string{node.with("NO_COLOR=1").redoubt("status"), node.with("TERM=dumb").redoubt("status"), node.piped("status")} {
		if strings.Contains(out, "\x1b") {
			t.Errorf("there is colour:\n%q", out)
		}
	}
	if out := node.redoubt("--json", "points", groupName); !rfc3339.MatchString(out) {
		t.Errorf("JSON on a terminal has lost its times:\n%s", out)
	}

	b.wait(node.node, "the event of the test failover", func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		piped, shown := node.piped("events"), wideTerminal.redoubt("events")
		if !regexp.MustCompile(`uid 0 +TestFailover`).MatchString(piped) || !strings.Contains(shown, "root on t1") {
			return fmt.Errorf("want the stored fields in a pipe, and sentences on a terminal:\n%s\n%s", piped, shown)
		}
		return nil
	})

	printedTimesOpen(node)
	shellsComplete(node, longGroup, longDisk)
}

// tablesFit runs commands, each of which must show a name in full.
func tablesFit(t terminal, commands map[string]string) {
	for command, name := range commands {
		out := escapeSequence.ReplaceAllString(t.redoubt(strings.Fields(command)...), "")
		t.Logf("redoubt %s\n%s", command, out)
		if !strings.Contains(out, name) || rfc3339.MatchString(out) {
			t.Errorf("redoubt %s lacks %s, or has a time in UTC", command, name)
		}
		for line := range strings.SplitSeq(out, "\n") {
			if len(line) > 80 && len(strings.Fields(line)) > 1 {
				t.Errorf("redoubt %s prints %d columns: %s", command, len(line), line)
			}
		}
	}
}

// printedTimesOpen types the times of the oldest and the newest point as a terminal shows them.
func printedTimesOpen(t terminal) {
	points := &adminv1.ListPointsResponse{}
	t.must(t.site.Call(t.ctx, t.node, points, "points", groupName))
	for _, zone := range []string{"UTC", "America/St_Johns", "Pacific/Kiritimati"} {
		there := t.with("TZ=" + zone)
		listing := strings.Join(strings.Fields(there.redoubt("points", groupName)), " ")
		for _, p := range []*adminv1.Point{points.Earliest, points.Latest} {
			date, err := there.command("date", "-d", p.Time.AsTime().Format(time.RFC3339Nano), "+%F %T").Output()
			t.must(err)
			local := strings.TrimSpace(string(date))
			if !strings.Contains(listing, local) {
				t.Errorf("in %s, the listing lacks %s: %s", zone, local, listing)
			}
			out := there.redoubt("--json", "retention", "pin", groupName, "probe", local)
			opened, err := time.Parse(time.RFC3339Nano, rfc3339.FindString(out))
			if err != nil || opened.Before(p.Time.AsTime()) || opened.Unix() != p.Time.Seconds || !strings.Contains(out, `note: POINT "`+local+`" is `+local) {
				t.Errorf("in %s, %s does not select the point of %v:\n%s", zone, local, p.Time.AsTime(), out)
			}
			t.piped("retention", "unpin", groupName, "probe")
		}
	}
}

// shellsComplete presses Tab in bash, and asks fish for its candidates.
func shellsComplete(t terminal, longGroup, longDisk string) {
	t.must(os.WriteFile(filepath.Join(t.dir, "completion"), []byte(t.piped("completion", "bash")), 0o600))
	t.must(os.WriteFile(filepath.Join(t.dir, "bashrc"), []byte(". /usr/share/bash-completion/bash_completion; . ./completion; PS1=\n"), 0o600))
	bash := func(t terminal, typed string) string {
		const echoLine = "\x01echo completed: \nexit\n" // Ctrl-A goes to the start of the line
		out := t.run("redoubt "+typed+"\t"+echoLine, "bash", "--rcfile", "bashrc", "-i")
		lines := regexp.MustCompile(`(?m)^\r?completed: redoubt (.*)$`).FindStringSubmatch(escapeSequence.ReplaceAllString(strings.ReplaceAll(out, "\x1b[?2004l", ""), ""))
		if lines == nil || strings.Contains(out, "rror") {
			t.Fatalf("bash shows %q", out)
		}
		return lines[1]
	}
	t.must(os.WriteFile(filepath.Join(t.dir, "plan.yaml"), []byte("version: 1\nname: nightly\nstages: [{name: all, groups: [{name: g}]}]\n"), 0o600))
	t.piped("plan", "put", "plan.yaml")
	for typed, want := range map[string]string{
		"failover test gr":                 "failover test " + longGroup,
		"disk attach g d":                  "disk attach g " + longDisk,
		"export --to x g/":                 "export --to x g/" + longDisk,
		"plan test n":                      "plan test nightly",
		"plan put pl":                      "plan put plan.yaml",
		"files ls g --at ye":               "files ls g --at yesterday",
		"failover test g --at bookmark:ye": "failover test g --at bookmark:yesterday",
	} {
		if got := bash(t, typed); got != want {
			t.Errorf("bash completes %q to %q, want %q", typed, got, want)
		}
	}
	if got := bash(t.with("REDOUBT_SERVER=unix:"+filepath.Join(t.dir, "none.sock")), "points gr"); got != "points gr" {
		t.Errorf("without a daemon, bash completes to %q", got)
	}
	out, err := t.command("fish", "--no-config", "-c", `redoubt completion fish | source; complete -C "redoubt node drain "`).CombinedOutput()
	if err != nil || string(out) != "t1\nt2\nt3\n" {
		t.Errorf("fish offers %q, %v", out, err)
	}
}
