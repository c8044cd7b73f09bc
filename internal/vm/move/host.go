// Package move takes the disks of a libvirt domain into a protection group, and out again.
//
// All disks are copied, and kept equal to their originals by synchronous writes. Then one change
// of the persistent definition names all copies, and only after that the running machine lets
// go of the originals. So the definition names disks with every acknowledged write at each moment.
// Copies that are not raw need another order to keep that promise: see switchPaused.
//
// A record says what is to be moved where. How far that has come is read from libvirt and the
// daemon, so each step can be repeated.
package move

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/hypervisor"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const (
	poll      = 200 * time.Millisecond
	callLimit = 2 * time.Minute
)

// Reporter tells the operator what a move does.
type Reporter interface {
	Say(format string, v ...any)
	Warn(warnings ...string)
	Progress(what string, done, total uint64) // in bytes
}

// Host is the hypervisor host that this process runs on. It is for one goroutine.
type Host struct {
	daemon          *admin.Client
	hypervisor      hypervisor.Hypervisor
	virt            *libvirt.Conn // for moving disks
	report          Reporter
	records, runDir string
	program         func() (string, error) // finds the program redoubt, for libvirt's hook
	serverGroup     string                 // the group that protects this whole host, if there is one
	adopted         bool                   // Protect has taken over a lost host's group, which gets no point until the operator acts
}

// Open returns the host of a local daemon.
func Open(ctx context.Context, daemon *admin.Client, report Reporter) (*Host, error) {
	c, err := ask(ctx, daemon.GetConfig, &adminv1.GetConfigRequest{})
	if err != nil {
		return nil, err
	}
	kind, socket := c.Node["hypervisor"].GetValue(), c.Node["libvirt.socket"].GetValue()
	h := &Host{
		daemon: daemon, hypervisor: hypervisor.Open(kind, socket), virt: libvirt.New(socket), report: report, program: os.Executable,
		records: filepath.Join(c.Node["data_dir"].GetValue(), "moves"), runDir: filepath.Clean(c.Node["run_dir"].GetValue()),
	}
	for _, g := range c.Groups {
		if g.Settings[config.KeyCaptureServer].GetValue() == "true" {
			h.serverGroup = g.Name
		}
	}
	return h, nil
}

func ask[Req, Resp any](ctx context.Context, call func(context.Context, Req) (Resp, error), req Req) (Resp, error) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	return call(ctx, req)
}

// A step is a part of a move. It can be repeated.
type step = func(context.Context) error

// inOrder runs steps until one fails.
func inOrder(ctx context.Context, steps ...step) error {
	for _, do := range steps {
		if err := do(ctx); err != nil {
			return err
		}
	}
	return nil
}

// until polls until done returns true or an error.
func until(ctx context.Context, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if uptime.Sleep(ctx, poll) != nil {
			return ctx.Err()
		}
	}
}

func refusal(hint, format string, v ...any) error {
	return &redoubt.Error{Op: "change the VM's protection", Err: redoubt.NewRemoteError(fmt.Sprintf(format, v...), redoubt.ErrState), Hint: hint}
}

// servedBy names the group of this host whose disk s is, "" if it is none's.
func (h *Host) servedBy(s *libvirtxml.DomainDiskSource) string {
	if socket := libvirt.SocketOf(s); strings.HasPrefix(socket, h.runDir+"/") {
		return strings.TrimSuffix(filepath.Base(socket), ".sock")
	}
	return ""
}
