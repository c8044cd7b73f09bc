package blockdev

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/pojntfx/go-nbd/pkg/protocol"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// identity identifies the program behind a connection, so that its other connections are recognised.
// On a Unix socket it is a process, with the copies of itself that it has forked. With TLS it is a
// certificate, whatever its address. Clients that cannot be told apart count as one.
type identity struct {
	Computer string  `json:"computer,omitempty"` // see thisComputer; empty if an older daemon did the handshake
	Process  process `json:"process,omitzero"`
	Origin   process `json:"origin,omitzero"`  // the process of which Process is a fork, or Process itself
	Remote   string  `json:"remote,omitempty"` // the certificate's identity, or else the IP address
	Share    bool    `json:"share,omitempty"`  // the device of an iSCSI share, which is the writer from the start

	// These are only for messages.
	Name string         `json:"name,omitempty"`
	Node redoubt.NodeID `json:"node,omitempty"`
}

// process is zero if it is unknown.
type process struct {
	PID     int32  `json:"pid"`
	Started uint64 `json:"started,omitempty"` // as in guest; 0 if the process has exited or is hidden
}

func (p process) is(q process) bool {
	unknownStart := p.Started == 0 || q.Started == 0
	return p.PID == q.PID && (unknownStart || p.Started == q.Started)
}

// is reports whether two connections belong to the same client. A process changes its origin when its parent exits.
func (a identity) is(b identity) bool {
	if a.Computer == "" || b.Computer == "" {
		return a.Computer == b.Computer && a.Node == b.Node
	}
	samePlace := a.Computer == b.Computer && a.Remote == b.Remote
	return samePlace && (a.Process.is(b.Process) || a.Origin.is(b.Origin))
}

// String names the client.
func (a identity) String() string {
	name := cmp.Or(a.Name, "an unidentified NBD client")
	if a.Node != "" {
		name += " on node " + string(a.Node)
	}
	return name
}

func nameClients(clients []identity) string {
	const most = 4
	var names []string
	for _, c := range clients[:min(len(clients), most)] {
		names = append(names, c.String())
	}
	if len(clients) > most {
		names = append(names, "others")
	}
	return strings.Join(names, " and ")
}

// thisComputer names the space in which the process IDs that this daemon sees are unique.
var thisComputer = sync.OnceValue(func() string {
	namespace, _ := os.Readlink("/proc/self/ns/pid") // The boot ID alone tells computers apart.
	return sysfs.BootID() + " " + namespace
})

// identify returns the client of a connection in its handshake.
func (c *conn) identify() identity {
	who := identity{Computer: thisComputer(), Share: c.device.share}
	if g := c.srv.gateway; g != nil {
		who.Node = g.o.Node
	}
	if address, ok := c.raw.RemoteAddr().(*net.TCPAddr); ok {
		who.Remote, who.Name = address.IP.String(), "the NBD client at "+address.IP.String()
		if c.tls != nil {
			if id, err := pki.PeerIdentity(c.tls.ConnectionState()); err == nil {
				who.Remote, who.Name = id.String(), id.String()+" at "+address.IP.String()
			}
		}
		return who
	}
	peer := guestOf(c.raw, "")
	if peer.PID == 0 {
		return who
	}
	who.Process, who.Name = process{peer.PID, peer.Started}, peer.String()
	if c.device.attachedBy != 0 {
		who.Process = process{PID: c.device.attachedBy}
	}
	who.Origin = originOf(who.Process)
	switch {
	case who.Share:
		who.Name = "the iSCSI share"
	case c.lobby.lastEpoch != 0:
		who.Name = "the group's VM"
	case c.device.announced:
		who.Name = fmt.Sprintf("the NBD device that process %d attached", who.Process.PID)
	}
	return who
}

// originOf returns the oldest ancestor of which p is a copy, as fio's jobs are of fio.
func originOf(p process) process {
	const forkedWithoutExec = 0x40 // PF_FORKNOEXEC
	for child := statOf(p.PID); child.started == p.Started && child.flags&forkedWithoutExec != 0; {
		parent := statOf(child.parent)
		if parent.name != child.name { // The original has exited, and init has adopted p.
			break
		}
		p, child = process{child.parent, parent.started}, parent
	}
	return p
}

// processStat has fields of /proc/PID/stat. It is zero if the process has exited or is hidden.
type processStat struct {
	name    string
	parent  int32
	flags   uint64
	started uint64
}

func statOf(pid int32) processStat {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	open, end := bytes.IndexByte(b, '('), bytes.LastIndexByte(b, ')')
	fields := strings.Fields(string(b[end+1:]))
	if open < 0 || end < open || len(fields) < 20 {
		return processStat{}
	}
	number := func(field int) uint64 { // as numbered in proc(5)
		n, _ := strconv.ParseUint(fields[field-3], 10, 64)
		return n
	}
	return processStat{name: string(b[open+1 : end]), parent: int32(number(4)), flags: number(9), started: number(22)}
}

// deviceOption is the data of optDevice, with which Attach says that a connection is for the kernel.
// A device outlives the process that attached it, and may get further connections from another one.
type deviceOption struct {
	announced  bool
	attachedBy int32 // the thread in the device's attribute "pid"; 0 if it is unknown
	share      bool
}

const deviceIsShare = 1 << 0

func parseDevice(b []byte) (o deviceOption, ok bool) {
	if len(b) != 8 {
		return o, false
	}
	return deviceOption{announced: true, attachedBy: int32(binary.BigEndian.Uint32(b)), share: binary.BigEndian.Uint32(b[4:])&deviceIsShare != 0}, true
}

// send ignores the reply, because other servers do not know the option.
func (o deviceOption) send(nc net.Conn) error {
	var flags uint32
	if o.share {
		flags = deviceIsShare
	}
	b, _ := binary.Append(nil, binary.BigEndian, protocol.NegotiationOptionHeader{OptionMagic: protocol.NEGOTIATION_MAGIC_OPTION, ID: optDevice, Length: 8})
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, uint32(o.attachedBy)), flags)
	if _, err := nc.Write(b); err != nil {
		return err
	}
	_, _, err := readOptionReply(nc)
	return err
}
