package virt

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt/systest/guest"
	"github.com/redoubt-dr/redoubt/systest/virt/ledger"
)

//go:embed init.sh
var initScript []byte

// What init.sh shows of itself.
const (
	ReadyText = "guest is ready" // on the serial port and the screen
	DownText  = "guest has shut down"
	GuestAddr = "192.0.2.10:80"
)

// layGuest puts kernel and initramfs into the host's Dir.
func (h *Host) layGuest() {
	h.t.Helper()
	scribe := filepath.Join(h.Dir, "scribe")
	if _, err := os.Stat(scribe); err == nil {
		return
	}
	build := exec.CommandContext(h.t.Context(), "go", "build", "-ldflags", "-s", "-o", scribe, "github.com/redoubt-dr/redoubt/systest/virt/scribe")
	if out, err := build.CombinedOutput(); err != nil {
		h.t.Fatalf("%v: %s", err, out)
	}
	kernel, err := guest.Image(h.t.Context(), filepath.Join(h.Dir, "initramfs"), guest.Contents{
		Init:     initScript,
		Modules:  []string{"virtio_pci", "virtio_blk", "virtio_net", "virtio_console", "ext4", "button", "evdev"},
		Programs: []string{"sbin/qemu-ga"},
		Files:    map[string]string{"bin/scribe": scribe},
	})
	if errors.Is(err, guest.ErrNoPackages) {
		leaveOut(h.t, err)
	}
	h.must(err)
	content, err := os.ReadFile(kernel)
	h.must(err)
	h.must(os.WriteFile(filepath.Join(h.Dir, "kernel"), content, 0o644))
}

// AwaitGuest waits until the guest's agent answers.
func (h *Host) AwaitGuest(domain string) {
	h.t.Helper()
	h.Until("the guest of "+domain, func() error { return h.agent(domain, "guest-ping", map[string]any{}, nil) })
}

// Shell has a guest run a line, as soon as it answers, and returns what that prints.
func (h *Host) Shell(domain, line string) string {
	h.t.Helper()
	var started struct{ PID int }
	h.Until("the guest of "+domain, func() error {
		return h.agent(domain, "guest-exec", map[string]any{"path": "/bin/sh", "arg": []string{"-c", line}, "capture-output": true}, &started)
	})
	var status struct {
		Exited   bool
		ExitCode int
		Out      []byte `json:"out-data"`
		Err      []byte `json:"err-data"`
	}
	h.Until(line, func() error {
		if err := h.agent(domain, "guest-exec-status", map[string]any{"pid": started.PID}, &status); err != nil || status.Exited {
			return err
		}
		return errors.New("it has not ended")
	})
	if status.ExitCode != 0 {
		h.t.Fatalf("%s: %s: exit status %d: %s%s", domain, line, status.ExitCode, status.Out, status.Err)
	}
	return string(status.Out)
}

func (h *Host) agent(domain, command string, arguments map[string]any, result any) error {
	request, err := json.Marshal(map[string]any{"execute": command, "arguments": arguments})
	if err != nil {
		return err
	}
	var out string
	if h.askAgent != nil {
		out, err = h.askAgent(string(request))
	} else {
		out, err = h.Try("qemu-agent-command", domain, "--timeout", "60", string(request))
	}
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), &struct{ Return any }{result})
}

// Acknowledged returns the last entry of the guest's ledger that its disk has acknowledged,
// once that is above after. A guest that met wrong data or an I/O error fails the test.
func (h *Host) Acknowledged(domain string, after uint64) (e ledger.Entry) {
	h.t.Helper()
	began := time.Now()
	h.Until("writes of "+domain, func() error {
		said := h.Shell(domain, "dmesg | grep 'I/O error' || tail -n 1 /tmp/record")
		if _, err := fmt.Sscanf(said, ledger.Ack, &e.N, &e.Boot); err != nil && said != "" {
			h.t.Fatalf("the guest of %s says: %s", domain, said)
		}
		if e.N <= after {
			if time.Since(began) < time.Minute {
				return fmt.Errorf("it is at entry %d, not above %d", e.N, after)
			}
			return fmt.Errorf("it has stalled at entry %d; requests in flight, uptime and the writer's stacks:\n%s", e.N,
				h.Shell(domain, "cat /sys/block/vd*/inflight /proc/uptime /proc/$(pidof scribe)/task/*/stack || true"))
		}
		return nil
	})
	return e
}
