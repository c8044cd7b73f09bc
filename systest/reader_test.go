package systest

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/demo/site"
)

// commandBlock is a block of commands in a page of the manual.
type commandBlock struct {
	page     string // the file's name without .md
	step     int    // the number of its heading, or 0
	commands []typed
	output   []string // the lines that the page shows as their output
	ran      bool
}

var (
	promptLine = regexp.MustCompile(`^(\w+)# +(.*?)( +# .*)?$`)
	// likeCommand finds a command at the start of a line of prose.
	likeCommand = regexp.MustCompile(`^\s*(\w+# |\$ |sudo |redoubt )`)
	// variable matches the words of an output that differ from run to run: numbers, times, IDs and paths.
	variable = regexp.MustCompile(`\S*[0-9/]\S*`)
)

// readBlocks returns the command blocks of a page. A block marked "```text" is the output of the one before.
// PowerShell blocks are left out.
func readBlocks(t *testing.T, path string) (blocks []*commandBlock) {
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	step, fence := 0, ""
	var last *commandBlock
	for line := range strings.SplitSeq(string(page), "\n") {
		trimmed := strings.TrimSpace(line)
		switch {
		case fence != "" && trimmed == "```":
			fence = ""
		case strings.HasPrefix(trimmed, "```"):
			if fence = trimmed; fence != "```text" && fence != "```powershell" {
				last = &commandBlock{page: strings.TrimSuffix(filepath.Base(path), ".md"), step: step}
				blocks = append(blocks, last)
			}
		case fence == "```powershell":
		case fence == "```text":
			last.output = append(last.output, line)
		case fence == "" && strings.HasPrefix(line, "#"):
			number, _, _ := strings.Cut(strings.TrimLeft(line, "# "), ".")
			step, _ = strconv.Atoi(number)
		case fence == "":
			if likeCommand.MatchString(line) {
				t.Errorf("%s has a command outside a command block: %s", path, line)
			}
		default:
			m := promptLine.FindStringSubmatch(line)
			if m == nil {
				t.Fatalf("%s: a command has no prompt such as t1#: %s", path, line)
			}
			last.commands = append(last.commands, typed{m[1], m[2]})
		}
	}
	return blocks
}

// inlineCommands returns the commands that a page has in backquotes: a plain word with arguments.
func inlineCommands(t *testing.T, path string) (commands []string) {
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	prose := regexp.MustCompile("(?s)```.*?```").ReplaceAllString(string(page), "")
	for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(prose, -1) {
		if text := strings.Join(strings.Fields(m[1]), " "); regexp.MustCompile(`^[a-z][\w.-]*#? `).MatchString(text) {
			commands = append(commands, text)
		}
	}
	return commands
}

// missingFrom returns the lines of the block's expected output that out lacks. A line may end in "...", which stands for any text.
func (b *commandBlock) missingFrom(out string) []string {
	shape := func(text string) string {
		return strings.Join(strings.Fields(variable.ReplaceAllString(text, "#")), " ")
	}
	return slices.DeleteFunc(slices.Clone(b.output), func(line string) bool {
		return strings.Contains(shape(out), shape(strings.TrimSuffix(line, "...")))
	})
}

// reader types the commands of the manual into the machines of a bed, which start out bare.
type reader struct {
	*bed
	host   *site.Node
	blocks []*commandBlock
	fill   map[string]string // what a reader would type in place of an example, such as TOKEN
	lines  map[string]bool   // the commands that have been run
}

func newReader(t *testing.T, runbooks ...string) *reader {
	b := bareBed(t)
	r := &reader{bed: b, host: b.site.Source, fill: map[string]string{}, lines: map[string]bool{}}
	r.host.Name, b.site.Group = "host1", "shop"
	b.must(os.MkdirAll(b.dir+"/srv/images", 0o700))
	t.Cleanup(r.removeSpareList)
	for _, page := range runbooks {
		r.blocks = append(r.blocks, readBlocks(t, "../docs/emergency/"+page+".md")...)
	}
	return r
}

// removeSpareList removes the one file that the host keeps outside the bed.
func (r *reader) removeSpareList() {
	sum := sha256.Sum256([]byte(r.host.Name + " " + r.host.Dir + "/data"))
	os.Remove(fmt.Sprintf("/var/lib/redoubt-devices/%x.list", sum[:16]))
}

// follow runs the given steps of a runbook, or all of them, and compares their output with the
// page. After each command that contains a key of after, it calls that function with what the
// command has printed. Every key must occur.
func (r *reader) follow(page string, after map[string]func(out string), steps ...int) {
	r.Helper()
	for _, b := range r.blocks {
		if b.page != page || len(steps) > 0 && !slices.Contains(steps, b.step) {
			continue
		}
		b.ran = true
		var printed strings.Builder
		for _, c := range b.commands {
			out := r.run(c)
			printed.WriteString(out)
			for words, then := range after {
				if strings.Contains(c.line, words) {
					delete(after, words)
					then(out)
				}
			}
		}
		if missing := b.missingFrom(printed.String()); len(missing) > 0 {
			r.Errorf("step %d of %s shows %q, but the commands printed:\n%s", b.step, page, missing, &printed)
		}
	}
	for words := range after {
		r.Fatalf("%s has no command with %q", page, words)
	}
}

// followedAll fails for each command block that was not run.
func (r *reader) followedAll() {
	for _, b := range r.blocks {
		if !b.ran {
			r.Errorf("the test does not run step %d of %s: %v", b.step, b.page, b.commands)
		}
	}
}

// ranInlineCommands fails for each command in a page's text that was not run. The text may name a
// command by its first words.
func (r *reader) ranInlineCommands(page string) {
	for _, command := range inlineCommands(r.T, "../docs/emergency/"+page+".md") {
		if !slices.ContainsFunc(slices.Collect(maps.Keys(r.lines)), func(line string) bool { return strings.HasPrefix(line+" ", command+" ") }) {
			r.Errorf("the test does not run %q of %s", command, page)
		}
	}
}

// run runs a command that must succeed. It stands in for systemd, which starts and stops the daemons.
func (r *reader) run(c typed) string {
	r.Helper()
	n, err := r.site.Node(c.machine)
	r.must(err)
	r.lines[c.line] = true
	switch c.line {
	case "systemctl stop redoubtd":
		if n.Alive() {
			r.must(n.Stop(patience))
		}
		return ""
	case "systemctl start redoubtd":
		r.boot(n)
		return ""
	}
	out, err := r.try(c)
	if err == nil && setsUp(c) && !n.Alive() {
		r.boot(n)
		out, err = r.try(c) // the part that waits for the daemon
	}
	r.Logf("%s# %s\n%s", c.machine, c.line, out)
	r.must(err)
	return out
}

func setsUp(c typed) bool {
	return strings.HasPrefix(c.line, "redoubt join") || strings.HasPrefix(c.line, "redoubt site init")
}

func (r *reader) boot(n *site.Node) {
	r.must(n.Start())
	r.until(func() bool {
		r.must(n.Check())
		st, _, _ := r.site.Status(r.ctx, n)
		return st != nil
	})
}

// command prepares a command with the examples filled in. It adds only the flags that stand for a
// machine's own name, address and folders.
func (r *reader) command(c typed) *exec.Cmd {
	r.Helper()
	n, err := r.site.Node(c.machine)
	r.must(err)
	words := strings.Fields(c.line)
	for i := range words {
		if actual, ok := r.fill[words[i]]; ok {
			words[i] = actual
		} else if strings.HasPrefix(words[i], "/") && !strings.HasPrefix(words[i], "/srv/") {
			r.Fatalf("%s: the test would touch a path outside the bed", c.line)
		} else {
			words[i] = strings.Replace(words[i], "/srv/", r.dir+"/srv/", 1)
		}
	}
	switch words[0] {
	case "redoubt":
		words[0] = filepath.Join(binDir, "redoubt")
	case "mv", "truncate", "nbdcopy":
	default:
		r.Fatalf("%s: the test does not know this program", c.line)
	}
	if setsUp(c) {
		words = append(words, "--name", n.Name, "--listen", n.Addr, "--config", n.Config(), "--data-dir", n.Dir+"/data", "--run-dir", n.Dir+"/run")
	}
	cmd := exec.CommandContext(r.ctx, words[0], words[1:]...)
	cmd.Dir, cmd.Env = r.dir, append(os.Environ(), "REDOUBT_SERVER=unix:"+n.AdminSocket(), "REDOUBT_IDENTITY="+n.Dir+"/id")
	return cmd
}

// try returns both outputs of a command.
func (r *reader) try(c typed) (string, error) {
	r.Helper()
	out, err := r.command(c).CombinedOutput()
	return string(out), err
}

// refuses runs a command that must fail with these words.
func (r *reader) refuses(c typed, words string) {
	r.Helper()
	if out, err := r.try(c); err == nil || !strings.Contains(out, words) {
		r.Fatalf("%s# %s: %v, want a refusal with %q:\n%s", c.machine, c.line, err, words, out)
	}
}

// shows fails unless out has all of the texts.
func (r *reader) shows(out string, texts ...string) {
	r.Helper()
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			r.Fatalf("%q is missing from:\n%s", text, out)
		}
	}
}

// setUpSite runs the tutorial's first step, except for the installation of the package. The
// image has 4 MiB.
func (r *reader) setUpSite() (image []byte) {
	image = bytes.Repeat([]byte("original"), 512<<10)
	r.must(os.WriteFile(r.dir+"/srv/images/data.img", image, 0o600))
	r.protectImage()
	return image
}

func (r *reader) protectImage() {
	for _, c := range firstDeployment(r.T, tutorial) {
		if c.line, _, _ = strings.Cut(c.line, " #"); !strings.HasPrefix(c.line, "apt install ") {
			r.noteTokens(r.run(c))
		}
	}
}

// noteTokens takes the tokens from what "site init" prints.
func (r *reader) noteTokens(out string) {
	if joins := regexp.MustCompile(`redoubt join (\S+)`).FindAllStringSubmatch(out, -1); len(joins) == 2 {
		r.fill["NODE-TOKEN"], r.fill["HOST-TOKEN"] = joins[0][1], joins[1][1]
	}
}

// purge does to a machine what a purge of the package does: its data_dir stays.
func (r *reader) purge(n *site.Node) {
	n.Kill()
	r.must(errors.Join(os.RemoveAll(n.Dir+"/id"), os.Remove(n.Config())))
}

// reinstallHost leaves nothing of the host but its images.
func (r *reader) reinstallHost() {
	r.purge(r.host)
	r.removeSpareList()
	r.must(os.RemoveAll(r.host.Dir + "/data"))
}
