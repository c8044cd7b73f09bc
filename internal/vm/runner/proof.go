package runner

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm"
)

// Proof is what shows that a guest has booted, as the key ready of a Mapping has it.
type Proof string

func (p Proof) split() (kind, argument string) {
	kind, argument, _ = strings.Cut(string(p), ":")
	return kind, argument
}

// NeedsAgent reports whether the guest agent gives it.
func (p Proof) NeedsAgent() bool {
	kind, _ := p.split()
	return kind == "agent" || kind == "mount"
}

func (p Proof) valid() bool {
	switch kind, argument := p.split(); kind {
	case "port":
		if to, err := netip.ParseAddrPort(argument); err == nil {
			return to.Port() != 0 && to.Addr().IsGlobalUnicast()
		}
		port, err := strconv.ParseUint(argument, 10, 16)
		return err == nil && port != 0
	case "serial", "mount":
		return argument != ""
	}
	return p == "agent" || p == "write" || p == "running"
}

func (b *builder) defaultProof() Proof {
	return bestProof(b.def, b.readsReports(), b.hasDevice("channel"))
}

func (b *builder) hasDevice(kind string) bool { return b.domain.FindElement("devices/"+kind) != nil }

// bestProof returns the best one that needs no knowledge of the guest. Many machines have the
// agent's channel but not the agent, so home must have seen it, unless home is too old to tell.
func bestProof(def *vm.Definition, reports, channel bool) Proof {
	if reports {
		return reportProof
	}
	if channel && (def.Observed == nil || def.Observed.Agent) {
		return "agent"
	}
	return "write"
}

// checkProof notes a proof that cannot come. That keeps no machine from starting.
func (f *Fit) checkProof(ready, best Proof, hasDevice func(kind string) bool) {
	kind, _ := ready.split()
	device := map[string]string{"agent": "channel", "mount": "channel", "port": "interface", "serial": "serial"}[kind]
	if device != "" && !hasDevice(device) {
		f.leaveOut("the boot check %s cannot pass, because the VM has no %s device", ready, device)
	} else if device == "channel" && best != "agent" {
		f.leaveOut("the boot check %s needs the guest agent, which has not been seen running on the protected host", ready)
	}
}

func (m *machine) proof() Proof { return cmp.Or(Proof(m.Mapping["ready"]), m.DefaultProof) }

// prove returns what is missing of the proof.
func (m *machine) prove(ctx context.Context, agent bool) error {
	if m.proof().NeedsAgent() && !agent { // libvirt would log each question
		return errors.New("qemu-guest-agent is not running in the guest")
	}
	switch kind, argument := m.proof().split(); kind {
	case "agent":
		return m.virt.Agent(ctx, m.Domain, "guest-ping", nil, nil)
	case "mount":
		type mount struct{ Mountpoint string }
		var mounts []mount
		err := m.virt.Agent(ctx, m.Domain, "guest-get-fsinfo", nil, &mounts)
		return unless(slices.Contains(mounts, mount{argument}) || slices.Contains(mounts, mount{filepath.Clean(argument)}), err, "the guest has nothing mounted at the path that the boot check names")
	case "serial":
		said, err := os.ReadFile(filepath.Join(m.r.dir(m.id), serialFile))
		return unless(bytes.Contains(said, []byte(argument)), err, "the expected text has not appeared on the first serial port")
	case "write":
		n, err := m.virt.Written(ctx, m.Domain)
		return unless(n > 0, err, "the guest has not written to any disk")
	case "port":
		return m.knock(ctx, argument)
	}
	return nil
}

func unless(proved bool, err error, why string) error {
	if proved {
		return nil
	}
	return cmp.Or(err, errors.New(why))
}

// knock connects to a port of the guest. In a test it can leave by the test's bridge alone:
// production may answer at the same address.
func (m *machine) knock(ctx context.Context, where string) error {
	host, port, err := net.SplitHostPort(where)
	hosts := []string{m.newAddress(host)}
	if err != nil {
		port = where
		if hosts, err = m.virt.Addresses(ctx, m.Domain); err != nil {
			return err
		}
		hosts = slices.Concat(m.NewAddresses, slices.DeleteFunc(hosts, func(h string) bool { return slices.Contains(m.NewAddresses, h) }))
	}
	dialer := net.Dialer{Timeout: 2 * time.Second}
	if m.Network != "" {
		dialer.Control = func(_, _ string, c syscall.RawConn) (err error) {
			closed := c.Control(func(fd uintptr) { err = syscall.BindToDevice(int(fd), bridgeOf(m.Network)) })
			return cmp.Or(closed, err)
		}
	}
	hosts = slices.DeleteFunc(hosts, func(h string) bool { return !net.ParseIP(h).IsGlobalUnicast() })
	for _, host := range hosts[:min(len(hosts), 8)] {
		if c, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(host, port)); err == nil {
			// A bridge in the guest, such as Docker's, may have an address that this host has too.
			if c.Close(); !c.LocalAddr().(*net.TCPAddr).IP.Equal(net.ParseIP(host)) {
				return nil
			}
		}
	}
	return errors.New("the boot check cannot connect to " + cmp.Or(strings.Join(hosts, ", "), "the guest, whose IP address is unknown") + "; in a test failover, a guest with a fixed IP address needs redoubt vm map test.subnet=ADDRESS/PREFIX")
}
