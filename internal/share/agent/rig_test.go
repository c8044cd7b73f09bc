package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/disk/lio"
	"github.com/redoubt-dr/redoubt/journal"
)

const (
	roleVariable = "REDOUBT_TEST_ROLE"
	diskSize     = 32 << 20
	portal       = "127.0.0.1:3260"
	alice, bob   = "iqn.2026-01.test:alice", "iqn.2026-01.test:bob"
	secret       = "correct-horse-16"
	agentLog     = "/tmp/agent.log"
)

// In the guest, the test program is also the agent and the NBD servers, so that they can be killed.
func TestMain(m *testing.M) {
	switch os.Getenv(roleVariable) {
	case "agent":
		check(Main(os.Args[1], slog.Default()))
	case "disk":
		serveDisk(os.Args[1])
	default:
		os.Exit(m.Run())
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// serveDisk serves /tmp/NAME.img in era 1, and doubles its size on SIGUSR1.
func serveDisk(name string) {
	grow := make(chan os.Signal, 1)
	signal.Notify(grow, syscall.SIGUSR1)
	path := "/tmp/" + name
	_, missing := os.Stat(path + ".journal")
	j, err := journal.Open(path+".journal", journal.Options{Create: missing != nil, SegmentSize: 4 << 20, Start: redoubt.Position{Epoch: 1}})
	check(err)
	image, err := blockdev.OpenImage(path+".img", 0)
	check(err)
	group, err := blockdev.OpenGroup(j, []blockdev.Member{{Disk: redoubt.Disk{ID: 1, Name: "data", Size: image.Size()}, Backing: image}}, blockdev.GroupOptions{})
	check(err)
	volume, _ := group.Volume("data")
	server := blockdev.NewServer(blockdev.ServerOptions{})
	check(server.Add(blockdev.Export{Name: "data", Volume: volume, Description: name, Era: "1"}))
	listener, err := blockdev.ListenUnix(path + ".sock")
	check(err)
	go func() { check(server.Serve(listener)) }()
	fmt.Println("ready")
	<-grow
	check(group.MakeRoom(1, 2*diskSize))
	check(group.Grow(context.Background(), 1, diskSize, 2*diskSize, func() error { return nil }))
	<-grow
}

// rig is an agent in the guest.
type rig struct {
	*testing.T
	agent *exec.Cmd
}

func newRig(t *testing.T) *rig {
	r := &rig{T: t}
	check(os.RemoveAll(agentLog))
	r.startAgent()
	t.Cleanup(func() {
		kill(r.agent)
		check(role("agent", "remove-all").Run())
		r.lacks(r.sh("cat "+agentLog+" /proc/[0-9]*/cmdline 2>/dev/null; dmesg"), secret)
		if t.Failed() {
			t.Log(r.sh("cat " + agentLog))
		}
	})
	return r
}

func role(name, arg string) *exec.Cmd {
	cmd := exec.Command("/bin/test-agent", arg)
	cmd.Env = append(os.Environ(), roleVariable+"="+name)
	return cmd
}

func kill(cmd *exec.Cmd) { _, _ = cmd.Process.Kill(), cmd.Wait() }

func (r *rig) startAgent() {
	log, err := os.OpenFile(agentLog, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	check(err)
	defer log.Close()
	r.agent = role("agent", DefaultSocket)
	r.agent.Stderr = log
	check(r.agent.Start())
	r.await("the agent listens", func() bool { return !errors.Is(Client{}.Check(r.Context()), redoubt.ErrUnavailable) })
}

// disk starts a server, and returns a share of its disk for alice and bob.
func (r *rig) disk(name string) (Share, *exec.Cmd) {
	r.sh(fmt.Sprintf("truncate -s %d /tmp/%s.img", diskSize, name))
	cmd := role("disk", name)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	check(errors.Join(err, cmd.Start()))
	r.Cleanup(func() { kill(cmd) })
	_, err = out.Read(make([]byte, 10))
	check(err)
	return Share{Target: TargetPrefix + name, Serial: digest(name), Socket: "/tmp/" + name + ".sock", Export: "data@1", Size: diskSize,
		Portal: netip.MustParseAddrPort(portal), Initiators: []Initiator{{alice, secret}, {bob, secret}}}, cmd
}

func (r *rig) await(what string, done func() bool) {
	r.Helper()
	for deadline := time.Now().Add(5 * time.Minute); !done(); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(deadline) {
			r.Fatal("timed out waiting until " + what)
		}
	}
}

// sync sends a list until the agent has dealt with it.
func (r *rig) sync(shares ...Share) (list []Status) {
	r.Helper()
	r.await("the agent has applied the list", func() bool {
		var err error
		list, err = Client{Owner: "test"}.Sync(r.Context(), shares, maxWait)
		check(err)
		for _, s := range list {
			if s.State == Starting || s.State == Removing {
				return false
			}
		}
		return true
	})
	return list
}

// ready sends a list until all its shares are ready.
func (r *rig) ready(shares ...Share) (list []Status) {
	r.Helper()
	r.await("the shares are ready", func() bool {
		list = r.sync(shares...)
		for _, s := range list {
			if s.State != Ready {
				return false
			}
		}
		return true
	})
	return list
}

// device sends a list with one share until it is ready, and returns its NBD device.
func (r *rig) device(s Share) string {
	r.Helper()
	r.ready(s)
	return deviceOf(s)
}

func deviceOf(s Share) string {
	disk, _ := lio.Target(s.Target).Disk()
	return disk.Device
}

func try(format string, args ...any) (string, error) {
	cmd := exec.Command("sh")
	cmd.Stdin = strings.NewReader(". /iscsi.sh; set -e; " + fmt.Sprintf(format, args...))
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (r *rig) sh(line string) string {
	r.Helper()
	out, err := try("%s", line)
	if err != nil {
		r.Fatalf("%s: %v: %s", line, err, out)
	}
	return out
}

func (r *rig) has(text, want string) {
	r.Helper()
	if !strings.Contains(text, want) {
		r.Errorf("%q is missing from: %s", want, text)
	}
}

func (r *rig) lacks(text, unwanted string) {
	r.Helper()
	if strings.Contains(text, unwanted) {
		r.Errorf("%q is in: %s", unwanted, text)
	}
}

// login returns the device of a session that lasts until the test ends or logout is called.
func (r *rig) login(initiator string, s Share) (device string, logout func()) {
	r.Helper()
	device = r.sh(fmt.Sprintf("iscsi_login %s %s %s %s", initiator, s.Target, s.Portal, secret))
	r.sh("echo 600 >/sys/block/" + filepath.Base(device) + "/device/timeout") // A busy computer must not cause a new login.
	logout = sync.OnceFunc(func() {                                           // An offline disk is not flushed, which would wait for a server that is gone.
		_, _ = try("echo offline >/sys/block/%s/device/state || true; iscsi_logout %s %s", filepath.Base(device), initiator, s.Target)
	})
	r.Cleanup(logout)
	return device, logout
}

// capacity logs in with libiscsi, and returns the size of LUN 1 or the reason for a refusal.
func capacity(initiator, password string, s Share) string {
	if password != "" {
		password = initiator + "%" + password + "@"
	}
	out, _ := try("iscsi-readcapacity16 -i %s iscsi://%s%s/%s/1", initiator, password, s.Portal, s.Target)
	return out
}

// write returns a command that writes 1 MiB of random data to a device, flushes it and reads it back.
func write(device string) string {
	return fmt.Sprintf("head -c 1048576 /dev/urandom >/tmp/data; dd if=/tmp/data of=%[1]s bs=1M oflag=direct conv=fsync; dd if=%[1]s bs=1M count=1 iflag=direct | cmp - /tmp/data", device)
}
