package proxmox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const (
	agentLimit = 10 * time.Second
	// delimiter resets the agent's parser, and precedes its reply to guest-sync-delimited.
	delimiter = 0xff
)

func afterDelimiter(line []byte) []byte { return line[bytes.LastIndexByte(line, delimiter)+1:] }

// agent calls f once the guest agent has answered everything that earlier clients have sent.
func (c *Conn) agent(ctx context.Context, vmid string, f func(*Monitor) error) error {
	return c.connect(ctx, vmid, ".qga", "the guest agent", func(m *Monitor) error {
		// If we give up, Proxmox may receive the reply. It skips an ID below its own, and fails on a higher one.
		id := -1 - rand.IntN(1<<30)
		_ = m.conn.SetDeadline(time.Now().Add(agentLimit)) // the exchange reports a broken connection
		_, _ = m.conn.Write([]byte{delimiter})
		sync := request{Execute: "guest-sync-delimited", Arguments: map[string]int{"id": id}}
		if err := m.exchange(sync, nil, func(r reply) bool { return string(r.Return) == strconv.Itoa(id) }); err != nil {
			return err
		}
		_ = m.conn.SetDeadline(time.Time{})
		return f(m)
	})
}

// agentCommand is QMP for the guest agent, whose older versions refuse a command with an ID.
func (m *Monitor) agentCommand(command string, arguments, result any) error {
	return m.exchange(request{Execute: command, Arguments: arguments}, result, func(reply) bool { return true })
}

// Agent runs a command of the guest agent, such as guest-ping.
func (c *Conn) Agent(ctx context.Context, vmid, command string, arguments, result any) error {
	ctx, cancel := context.WithTimeout(ctx, agentLimit)
	defer cancel()
	return c.agent(ctx, vmid, func(m *Monitor) error { return m.agentCommand(command, arguments, result) })
}

// Freeze has the guest agent run its hooks and freeze the file systems, and returns how many.
func (c *Conn) Freeze(ctx context.Context, vmid string) (n int32, _ error) {
	conf, err := c.Config(vmid)
	if err != nil {
		return 0, err
	}
	if isFalse(conf.property("agent", "freeze-fs", "freeze-fs-on-backup", "guest-fsfreeze")) {
		return 0, fmt.Errorf("the agent option of VM %s turns freezing off: %w", vmid, libvirt.ErrFreezeDisabled)
	}
	err = c.agent(ctx, vmid, func(m *Monitor) error {
		var status string
		if err := m.agentCommand("guest-fsfreeze-status", nil, &status); err != nil {
			return err
		}
		if status == "frozen" {
			return m.failed("freeze", libvirt.ErrFreezeDisabled)
		}
		return m.agentCommand("guest-fsfreeze-freeze", nil, &n)
	})
	if e, ok := errors.AsType[*CommandError](err); ok && e.Class == "CommandNotFound" {
		err = fmt.Errorf("%w: %w", err, libvirt.ErrFreezeDisabled)
	}
	return n, err
}

// Thaw ends a Freeze, and returns how many file systems were still frozen.
func (c *Conn) Thaw(ctx context.Context, vmid string) (n int32, err error) {
	err = c.agent(ctx, vmid, func(m *Monitor) error { return m.agentCommand("guest-fsfreeze-thaw", nil, &n) })
	return n, err
}

// GuestInterfaces asks the guest agent for the guest's interfaces.
func (c *Conn) GuestInterfaces(ctx context.Context, vmid string) ([]libvirt.GuestInterface, error) {
	return libvirt.AskInterfaces(ctx, c, vmid)
}

// Addresses returns the IP addresses that the guest agent reports. A guest without an agent has none.
func (c *Conn) Addresses(ctx context.Context, vmid string) (out []string, _ error) {
	d, err := c.Inspect(ctx, vmid)
	if err != nil || !d.HasAgent() {
		return nil, err
	}
	interfaces, _ := c.GuestInterfaces(ctx, vmid) // the agent may be starting or stopping
	for _, i := range interfaces {
		for _, a := range i.Addresses {
			out = append(out, a.Addr().String())
		}
	}
	return out, nil
}
