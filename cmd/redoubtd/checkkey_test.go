package main

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// --check fails if a node would start without its key, unless starting is how the node gets it back.
func TestCheckReadsTheKeyFile(t *testing.T) {
	if config := os.Getenv("CHECK_CONFIG"); config != "" { // This is the child process.
		os.Args, flag.CommandLine = []string{"redoubtd", "--config", config, "--check"}, flag.NewFlagSet("redoubtd", flag.ExitOnError)
		os.Exit(run())
	}
	for name, c := range map[string]struct {
		keyFile string // target.key_file
		hadKeys bool
		code    int
		output  string
	}{
		"new node":             {"DIR/device/key", false, exitOK, "is valid"},
		"device not mounted":   {"DIR/device/key", true, exitUsage, "hint: mount the device"},
		"default file missing": {"", true, exitOK, "warning: "},
		"systemd credential":   {"/run/credentials/no-such.service/key", true, exitOK, "was not checked"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			in := func(name string) string { return filepath.Join(dir, name) }
			config := fmt.Sprintf("name: t1\nidentity: DIR/id\ndata_dir: DIR/data\ntarget: {join: [\"t2:7700\"], key_file: %q}\n", c.keyFile)
			err := errors.Join(pki.InitCA(in("ca"), "test", 1000*time.Hour), pki.Issue(in("ca"), in("id"), pki.Identity{Role: pki.RoleTarget, Name: "t1"}, nil, 900*time.Hour),
				os.Mkdir(in("data"), 0o700), os.Mkdir(in("device"), 0o700), os.WriteFile(in("config"), []byte(strings.ReplaceAll(config, "DIR", dir)), 0o600))
			if c.hadKeys {
				err = errors.Join(err, os.WriteFile(in("data/keyring"), []byte("even a damaged copy shows that the node had keys"), 0o600))
			}
			if err != nil {
				t.Fatal(err)
			}
			child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestCheckReadsTheKeyFile$")
			child.Env = append(os.Environ(), "CHECK_CONFIG="+in("config"))
			out, err := child.CombinedOutput()
			if child.ProcessState.ExitCode() != c.code || !strings.Contains(string(out), c.output) {
				t.Errorf("got %v and %q, want exit code %d and %q", err, out, c.code, c.output)
			}
			for _, file := range []string{"device/key", "id/storage.key"} {
				if _, err := os.Stat(in(file)); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("--check has created %s: %v", file, err)
				}
			}
		})
	}
}
