package serverkernel

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/server/hold"
	"github.com/redoubt-dr/redoubt/systest/guest"
)

var only = flag.String("guest.run", "", "run only these subtests in the guest")

const (
	// guestName is the product name in the firmware of the guests. Nothing else may load programs or freeze.
	guestName = "redoubt-kernel-test"
	// roleVariable makes this program a child of a test.
	roleVariable = "REDOUBT_TEST_ROLE"
	pinDir       = "/sys/fs/bpf"
	memoryDir    = "/tmp"
)

func inGuest() bool {
	name, _ := os.ReadFile("/sys/class/dmi/id/product_name")
	return strings.TrimSpace(string(name)) == guestName
}

func TestMain(m *testing.M) {
	role := roles[os.Getenv(roleVariable)]
	switch {
	case inGuest() && len(os.Args) == 3 && os.Args[1] == "--"+hold.Flag:
		check(hold.Main(os.Args[2]))
	case inGuest() && role != nil:
		role()
	default:
		m.Run()
	}
}

var roles = map[string]func(){"agent": agent, "follower": follower, "early": func() { fmt.Print(lostInFlight()) },
	"contiguous": func() { fmt.Print(lostByDiscard()) }}

// child returns a command that runs a role of program.
func child(program, role string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), roleVariable+"="+role), os.Stderr
	return cmd
}

// check panics, because it is also used by goroutines and children.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func try(script string) (string, error) {
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func sh(script string) string { return must(try(script)) }

// await polls. The test's timeout ends a wait that is in vain.
func await(done func() bool) {
	for !done() {
		time.Sleep(2 * time.Millisecond)
	}
}

// machine describes a guest.
type machine struct {
	backports bool
	broken    bool // it has /bin/broken, in which the role selects one of the mistakes
	modules   []string
	programs  []string
	drives    []drive
	qemu      string
}

type drive struct {
	size    int64
	options string
}

// mistakes are replacements in the tracker's programs, which the controls must notice.
var mistakes = map[string]string{
	`"math/bits"`: `"math/bits"; "os"`,
	"	record := recordEnd\n": `	record := recordEnd
		if os.Getenv("` + roleVariable + `") == "early" { e = map[event]event{issue: requeue, complete: issue, requeue: requeue}[e] }
`,
	`asm.JGT.Imm(r1, 1, "scattered")`: `asm.JGT.Imm(r1, 1+map[string]int32{"contiguous": 1000}[os.Getenv("` + roleVariable + `")], "scattered")`,
}

// overlay returns the file for "go build -overlay" that adds the mistakes and turns the self-test off.
func overlay(t *testing.T, dir string) string {
	files := map[string]string{}
	for name, changes := range map[string]map[string]string{"program.go": mistakes, "open.go": {"selfTest(t.queues)": "error(nil)"}} {
		path := must(filepath.Abs("../../internal/server/track/" + name))
		source := must(os.ReadFile(path))
		for old, bad := range changes {
			if bytes.Count(source, []byte(old)) != 1 {
				t.Fatalf("%s has no single %q to break", name, old)
			}
			source = bytes.Replace(source, []byte(old), []byte(bad), 1)
		}
		files[path] = filepath.Join(dir, name)
		check(os.WriteFile(files[path], source, 0o600))
	}
	list := filepath.Join(dir, "overlay.json")
	check(os.WriteFile(list, must(json.Marshal(map[string]any{"Replace": files})), 0o600))
	return list
}

func build(t *testing.T, path string, flags ...string) string {
	cmd := exec.Command("go", append([]string{"test", "-c", "-vet=off", "-trimpath", "-ldflags=-s -w", "-o", path}, flags...)...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOARCH=amd64")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the guest's program: %v\n%s", err, out)
	}
	return path
}

// useBackportsQEMU puts that QEMU first in PATH. With two CPUs, QEMU 7.2 can run an outdated
// translation of code that the guest's kernel has just patched, and the kernel then panics at an int3.
func useBackportsQEMU(t *testing.T, dir string) {
	usr := strings.TrimSpace(string(must(child("bash", "", "../../scripts/backports.sh").Output()))) + "/usr"
	script := fmt.Sprintf(`#!/bin/sh
LD_LIBRARY_PATH='%[1]s/lib/x86_64-linux-gnu' exec '%[1]s/bin/qemu-system-x86_64' -L '%[1]s/share/qemu' -L '%[1]s/share/seabios' "$@"
`, usr)
	check(os.WriteFile(dir+"/qemu-system-x86_64", []byte(script), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

// enter reports whether the test is in its guest. If it is not, enter runs it there.
func (m machine) enter(t *testing.T) bool {
	if inGuest() {
		sh("mkdir -p /etc /run/mdadm /judge; ln -s /proc/mounts /etc/mtab; mount -t bpf bpf " + pinDir)
		return true
	}
	if testing.Short() {
		t.Skip("boots a guest")
	}
	dir := t.TempDir()
	contents := guest.Contents{Modules: append([]string{"crc32c_generic", "virtio_blk", "loop", "dm_mod", "ext4"}, m.modules...),
		Programs: append([]string{"sbin/dmsetup", "sbin/mke2fs"}, m.programs...),
		Files:    map[string]string{"bin/tests": build(t, dir+"/tests")}}
	if m.broken {
		contents.Files["bin/broken"] = build(t, dir+"/broken", "-overlay", overlay(t, dir))
	}
	if m.backports {
		contents.Kernel = strings.TrimSpace(string(must(child("bash", "", "../../scripts/backports.sh", "linux-image-cloud-amd64").Output())))
	}
	useBackportsQEMU(t, dir)
	qemu := strings.Fields("-m 1200 -smp 2 -smbios type=1,product=" + guestName + " " + m.qemu)
	for i, d := range m.drives {
		path := fmt.Sprint(dir, "/disk", i)
		check(errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, d.size)))
		qemu = append(qemu, "-drive", "format=raw,cache=unsafe,discard=unmap,file="+path+","+d.options)
	}
	deadline, ok := t.Deadline()
	if !ok {
		deadline = time.Now().Add(time.Hour)
	}
	ctx, cancel := context.WithDeadline(t.Context(), deadline.Add(-5*time.Second))
	defer cancel()
	g, err := guest.BootOffline(ctx, dir, contents, qemu...)
	if errors.Is(err, guest.ErrNoPackages) {
		t.Skip(err)
	}
	check(err)
	defer g.Kill()
	out, err := g.Run(ctx, fmt.Sprintf("uname -r; DM_DISABLE_UDEV=1 MDADM_NO_UDEV=1 /bin/tests -test.v -test.timeout %v -test.run '^%s$/(%s)'",
		time.Until(deadline)-20*time.Second, t.Name(), *only))
	if err != nil || !strings.Contains(out, "--- PASS: "+t.Name()+"/") {
		t.Fatalf("%v\n%s", err, g.Console())
	}
	t.Log(out)
	return false
}
