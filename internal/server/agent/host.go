// Package agent is the part of the daemon that protects the server on which it runs. It gives the
// server's group its cuts and its definition, stops the services for a planned failover, and powers
// the server off once it has failed over. See docs/internals/server.md.
package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
)

// siteTimeout bounds a call to the secondary site.
const siteTimeout = 5 * time.Second

// Host is what outlasts the server's group. It is safe for concurrent use.
type Host struct {
	*home.Host
	Computer Computer
	// AskSite reaches the secondary site even while the daemon is Passive.
	AskSite rpc.CallFunc

	mu      sync.Mutex
	tracker server.Tracker        // nil until the first cut
	agent   atomic.Pointer[Agent] // the last one that has run

	announcer announcer
}

var (
	// ErrCopy keeps the group closed on a server's copy. It is not a fault.
	ErrCopy = &redoubt.Error{Op: "protect this server", Err: fmt.Errorf("it is a recovered copy, whose disks the secondary site already has: %w", redoubt.ErrState),
		Hint: "nothing needs to be done; run redoubt status on a node"}
	errOtherHardware = &redoubt.Error{Op: "protect this server", Err: fmt.Errorf("its hardware is not that of the protected server, so it may be a clone: %w", redoubt.ErrState),
		Hint: "if it is the original, run redoubt server protect --claim; on a clone, run redoubt server release"}
)

// Passive returns an error if this computer only has a copy of a protected server's disks. It then has
// that server's certificate too, and must not connect to the secondary site.
func Passive(c Computer, dataDir string) error {
	r, err := server.ReadRecord(dataDir)
	switch {
	case r == nil && err == nil:
		return nil
	case c.IsCopy():
		return ErrCopy
	case err != nil:
		return nil // the group reports it, and the site should hear of that
	}
	id, err := c.ID()
	if err == nil && id != r.Hardware {
		return errOtherHardware
	}
	return err
}

// admit returns the error of Passive, unless a failback has brought the server to this hardware.
func (h *Host) admit() error {
	passive := Passive(h.Computer, h.Config.DataDir)
	if !errors.Is(passive, errOtherHardware) {
		return passive
	}
	r, err := h.readRecord()
	if err != nil {
		return err
	}
	id, _ := h.Computer.ID() // Passive has just read it
	if id == r.Hardware {
		return nil // An operator has just claimed the group, which the site has yet to learn.
	}
	ctx, cancel := context.WithTimeout(context.Background(), siteTimeout)
	defer cancel()
	site, err := server.AskSite(ctx, h.AskSite, r.Group)
	if err != nil || r.RoleOf(id, &site) != server.Original {
		return passive
	}
	h.Logger.Info("a failback has brought the server to new hardware", "group", r.Group)
	r.Hardware, r.Claim = id, false
	return r.Write(h.Config.DataDir)
}

func (h *Host) readRecord() (*server.Record, error) {
	r, err := server.ReadRecord(h.Config.DataDir)
	if r == nil && err == nil {
		err = &redoubt.Error{Op: "read the list of the server's disks in", Object: h.Config.DataDir, Err: redoubt.ErrNotFound, Hint: "run redoubt server protect on " + h.Config.Name}
	}
	return r, err
}

func (h *Host) openTracker() (server.Tracker, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.tracker == nil {
		t, err := h.Computer.OpenTracker()
		if err != nil {
			return nil, err
		}
		h.tracker = t
	}
	return h.tracker, nil
}

// Close is called when no group runs. Changes are still tracked afterwards.
func (h *Host) Close() error {
	err := h.Computer.Close()
	if h.tracker != nil {
		err = errors.Join(err, h.tracker.Close())
	}
	return err
}
