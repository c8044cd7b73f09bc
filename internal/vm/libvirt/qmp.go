package libvirt

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	golibvirt "github.com/digitalocean/go-libvirt"
)

// agentSeconds is how long the guest agent has for a command of Agent.
const agentSeconds = 10

// QMP runs a command in a domain's QEMU. arguments and result are as for JSON, and may be nil.
func (c *Conn) QMP(ctx context.Context, name, command string, arguments, result any) error {
	return c.onDomain(ctx, "run "+command+" in VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		return (&Session{c, l, d}).QMP(command, arguments, result)
	})
}

// Agent is QMP for the guest agent, such as guest-ping.
func (c *Conn) Agent(ctx context.Context, name, command string, arguments, result any) error {
	return c.onDomain(ctx, "run "+command+" in VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) error {
		return execute(command, arguments, result, func(request string) (string, error) {
			reply, err := l.QEMUDomainAgentCommand(d, request, agentSeconds, 0)
			return strings.Join(reply, ""), err
		})
	})
}

func execute(command string, arguments, result any, send func(string) (string, error)) error {
	request, err := json.Marshal(struct {
		Execute   string `json:"execute"`
		Arguments any    `json:"arguments,omitempty"`
	}{command, arguments})
	if err != nil {
		return err
	}
	text, err := send(string(request))
	if err != nil {
		return err
	}
	reply := struct {
		Return any
		Error  *struct{ Desc string }
	}{Return: result}
	if err := json.Unmarshal([]byte(text), &reply); err != nil || reply.Error == nil {
		return err
	}
	return errors.New(reply.Error.Desc)
}

// AgentChannel names the virtio channel of the guest agent.
const AgentChannel = "org.qemu.guest_agent.0"

// HasAgent reports whether a program in the guest has the agent's channel open.
func (d *Domain) HasAgent() bool {
	for _, ch := range d.Live.Devices.Channels {
		if t := ch.Target; t != nil && t.VirtIO != nil && t.VirtIO.Name == AgentChannel {
			return t.VirtIO.State == "connected"
		}
	}
	return false
}

// ErrFreezeDisabled says that the guest agent has refused to freeze: the guest is frozen already,
// or the agent's configuration forbids it.
var ErrFreezeDisabled = errors.New("the guest agent has disabled freezing")

// Freeze has the guest agent run its hooks and freeze the file systems, and returns how many.
func (c *Conn) Freeze(ctx context.Context, name string) (int32, error) {
	return fromDomain(ctx, c, "freeze VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) (int32, error) {
		n, err := l.DomainFsfreeze(d, nil, 0)
		return n, classify(err, "has been disabled", ErrFreezeDisabled)
	})
}

// Thaw ends a Freeze, and returns how many file systems were still frozen.
func (c *Conn) Thaw(ctx context.Context, name string) (int32, error) {
	return fromDomain(ctx, c, "thaw VM", name, func(l *golibvirt.Libvirt, d golibvirt.Domain) (int32, error) {
		return l.DomainFsthaw(d, nil, 0)
	})
}
