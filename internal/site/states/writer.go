package states

import "strings"

// A Writer names the daemon that may write a group's disks: "source/NAME" for a protected host, or
// "target/NODE" for a node of the secondary site. The catalog, the replication protocol and the RPC
// carry it as a plain string, so the format must not change. Any other value, such as the empty
// one, is neither a host nor a node.
type Writer string

const (
	hostPrefix = RoleSource + "/"
	nodePrefix = RoleTarget + "/"
)

// HostWriter returns the string that names a protected host as the writer.
func HostWriter(name string) string { return hostPrefix + name }

// NodeWriter returns the string that names a node of the secondary site as the writer.
func NodeWriter(name string) string { return nodePrefix + name }

// Host returns the writer's name if it is a protected host.
func (w Writer) Host() (name string, ok bool) { return w.nameAfter(hostPrefix) }

// Node returns the writer's name if it is a node of the secondary site.
func (w Writer) Node() (name string, ok bool) { return w.nameAfter(nodePrefix) }

// IsHost reports whether the writer is a protected host.
func (w Writer) IsHost() bool { return strings.HasPrefix(string(w), hostPrefix) }

// IsNode reports whether the writer is a node of the secondary site, as it is after a failover.
func (w Writer) IsNode() bool { return strings.HasPrefix(string(w), nodePrefix) }

func (w Writer) nameAfter(prefix string) (string, bool) {
	if name, ok := strings.CutPrefix(string(w), prefix); ok {
		return name, true
	}
	return "", false
}
