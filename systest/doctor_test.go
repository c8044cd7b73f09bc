package systest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// doctor runs redoubt doctor on the computer of n, and returns its findings and its exit code.
func (b *bed) doctor(n *site.Node, flags ...string) ([]*adminv1.Finding, int) {
	b.Helper()
	cmd := exec.CommandContext(b.ctx, filepath.Join(binDir, "redoubt"), append([]string{"--json", "--socket", n.AdminSocket(), "doctor", "--config", n.Config()}, flags...)...)
	out, err := cmd.Output()
	var r adminv1.DiagnoseResponse
	if bad := protojson.Unmarshal(out, &r); bad != nil {
		b.Fatalf("doctor: %v: %v: %s", err, bad, out)
	}
	return r.Findings, cmd.ProcessState.ExitCode()
}

// diagnoses expects a problem with a fix for each "CHECK: TEXT".
func (b *bed) diagnoses(n *site.Node, want ...string) {
	b.Helper()
	found, code := b.doctor(n)
	for _, w := range want {
		check, text, _ := strings.Cut(w, ": ")
		if code != 4 || !slices.ContainsFunc(found, func(f *adminv1.Finding) bool {
			return f.Check == check && f.Level == "problem" && strings.Contains(f.Text, text) && f.Fix != ""
		}) {
			b.Errorf("doctor on %s exits with %d, and should report %q: %v", n.Name, code, w, found)
		}
	}
}

// rewrite replaces a text in a file, and returns what undoes that.
func (b *bed) rewrite(file, from, to string) (undo func()) {
	old, err := os.ReadFile(file)
	b.must(err)
	b.must(os.WriteFile(file, bytes.Replace(old, []byte(from), []byte(to), 1), 0o600))
	return func() { b.must(os.WriteFile(file, old, 0o600)) }
}

func TestDoctor(t *testing.T) {
	hooks := t.TempDir()
	script := filepath.Join(hooks, "10-dump")
	if err := errors.Join(os.Chmod(hooks, 0o700), os.WriteFile(script, []byte("#!/bin/sh\n[ $1 = thaw ] || { echo MARKER-script; exit 1; }\n"), 0o700)); err != nil {
		t.Fatal(err)
	}
	b := newBedOf(t, site.Options{Hooks: hooks})
	host, t1, t2, t3 := b.site.Source, b.site.Targets[0], b.site.Targets[1], b.site.Targets[2]

	found, code := b.doctor(t1)
	for _, check := range []string{"certificates", "ports", "clocks", "versions", "mounts", "health"} {
		for _, n := range b.site.Nodes() {
			if code != 0 || !slices.ContainsFunc(found, func(f *adminv1.Finding) bool { return f.Check == check && slices.Contains(f.Hosts, n.Name) }) {
				t.Fatalf("a sound site: exit code %d; was %s checked on %s? %v", code, check, n.Name, found)
			}
		}
	}
	if !slices.ContainsFunc(found, func(f *adminv1.Finding) bool { return strings.Contains(f.Fix, "redoubt alert setup") }) {
		t.Errorf("doctor should warn that there is no alert channel: %v", found)
	}
	b.must(b.site.Call(b.ctx, t1, nil, "bookmark", groupName, "from-a-node"))
	b.bundlesHaveNoSecrets(host, t1)
	b.completeChecklist()

	// The daemon runs, but would not start again.
	undo := b.rewrite(host.Config(), "listen:", "lisen:")
	b.diagnoses(host, "configuration: lisen")
	undo()
	undo = b.rewrite(filepath.Join(t2.Dir, "id", "node.crt"), "BEGIN", "BEGAN")
	b.diagnoses(t1, "certificates: node.crt")
	undo()

	// The host is down, another program has its port, and a disk is gone.
	b.must(host.Stop(patience))
	b.diagnoses(t1, "ports: cannot connect to "+host.Name)
	squatter, err := net.Listen("tcp", host.Addr)
	b.must(err)
	image := b.site.Disks[0].Path
	b.must(os.Rename(image, image+".away"))
	b.diagnoses(host, "daemon: is not running", "ports: another program", "configuration: "+image)
	b.must(errors.Join(squatter.Close(), os.Rename(image+".away", image)))

	// The host advertises a closed port, and the site has no quorum.
	closed, err := b.site.NewAddr()
	b.must(err)
	b.rewrite(host.Config(), fmt.Sprintf("advertise: %q", host.Addr), fmt.Sprintf("advertise: %q", closed))
	b.must(host.Start())
	b.copied()
	t2.Kill()
	t3.Kill()
	b.diagnoses(host, "ports: cannot connect to "+host.Name+" at "+closed, "ports: "+t2.Addr+": the connection is refused")
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if st, _, _ := b.site.Status(b.ctx, t1); strings.Contains(st.GetNode().GetHealth().String(), "no-majority") {
			break
		}
	}
	b.diagnoses(t1, "health: no quorum", "ports: cannot connect to t3")
	b.awaitChecklist("lock", "archive key", t1)

	b.must(t1.Signal(syscall.SIGSTOP))
	b.diagnoses(t1, "daemon: does not answer", "ports: "+t3.Addr)
}

// bundlesHaveNoSecrets puts markers where secrets can be, and looks for them in the archives.
func (b *bed) bundlesHaveNoSecrets(host, node *site.Node) {
	if b.site.Call(b.ctx, node, nil, "bookmark", groupName, "failing", "--app") == nil {
		b.Error("the freeze script should have failed")
	}
	b.must(b.site.Call(b.ctx, node, nil, "bookmark", groupName, "fallback", "--app", "--or-crash"))
	_ = b.site.Call(b.ctx, node, nil, "files", "ls", groupName+"/a", "/MARKER-file") // There is no file system.
	closed, err := b.site.NewAddr()
	b.must(err)
	url := filepath.Join(b.dir, "webhook")
	b.must(os.WriteFile(url, []byte("http://"+closed+"/MARKER-webhook\n"), 0o600))
	b.must(b.site.Call(b.ctx, node, nil, "alert", "setup", "--webhook", url))
	_ = b.site.Call(b.ctx, node, nil, "alert", "test") // Nothing listens.
	for _, n := range []*site.Node{host, node} {
		defer b.rewrite(n.Config(), "name:", "# password: MARKER-comment\nname:")()
		log, err := os.OpenFile(n.LogPath(), os.O_APPEND|os.O_WRONLY, 0)
		b.must(err)
		_, err = log.WriteString(`time=2026-01-01T00:00:00Z level=WARN msg=planted err="Post \"https://hooks.example.org/MARKER-url\": redoubt1/source/a/b/MARKER-token" password=MARKER-field` + "\nMARKER-line\n")
		b.must(errors.Join(err, log.Close()))
		key, err := os.ReadFile(filepath.Join(n.Dir, "id", "node.key"))
		b.must(err)

		file := filepath.Join(b.dir, n.Name+".tar.gz")
		if _, code := b.doctor(n, "--bundle", file, "--log", n.LogPath()); code != 0 {
			b.Fatalf("doctor --bundle exits with %d", code)
		}
		entries := b.unpack(file)
		for name, text := range map[string]string{"findings.json": "is valid", "status.json": "Protected", "configuration.txt": n.Addr, "log.txt": "msg=planted",
			"metrics.txt": "redoubt_", "goroutines.txt": "goroutine profile", "versions.txt": "redoubtd: "} {
			if !strings.Contains(entries[name], text) {
				b.Errorf("%s of %s lacks %q; the archive has: %s", name, n.Name, text, entries["contents.txt"])
			}
		}
		for name, text := range entries {
			for line := range strings.Lines(text) {
				if strings.Contains(line, "MARKER") || strings.Contains(line, strings.Split(string(key), "\n")[1]) {
					b.Errorf("%s of %s has a secret: %s", name, n.Name, line)
				}
			}
		}
	}
}

// unpack returns the files of an archive that only its owner may read.
func (b *bed) unpack(file string) map[string]string {
	f, err := os.Open(file)
	b.must(err)
	defer f.Close()
	if info, err := f.Stat(); err != nil || info.Mode().Perm() != 0o600 {
		b.Errorf("the mode of %s is not 0600: %v", file, err)
	}
	plain, err := gzip.NewReader(f)
	b.must(err)
	entries := map[string]string{}
	for archive := tar.NewReader(plain); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return entries
		}
		b.must(err)
		text, err := io.ReadAll(archive)
		b.must(err)
		entries[path.Base(h.Name)] = string(text)
	}
}
