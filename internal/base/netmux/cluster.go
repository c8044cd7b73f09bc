package netmux

import (
	"crypto/tls"
	"fmt"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/version"
)

// clusterName is the ALPN name by which a node that connects says of which cluster
// it is. Nobody ever chooses it: a node that does not know it takes the protocol
// beside it.
const clusterName = "redoubt-cluster/"

// amongNodes reports whether a protocol is spoken within one cluster only.
func amongNodes(proto string) bool {
	return proto == ProtoRaft || proto == ProtoPeer || proto == ProtoNBD
}

// releaseName is the ALPN name by which a client states its release. Like clusterName, it is never chosen.
const releaseName = "redoubt-release/"

// offer returns the ALPN names for a connection of this protocol.
func offer(proto, cluster string) []string {
	names := []string{proto, releaseName + version.Current().String()}
	if cluster != "" && amongNodes(proto) {
		names = append(names, clusterName+cluster)
	}
	return names
}

// heard is what a client says in the handshake, and so under its signature.
type heard struct {
	cluster string   // of which it is; "": it does not say
	protos  []string // that it would speak; none: any
	release version.Release
}

// hear has cfg tell what the client says.
func hear(cfg *tls.Config, said *heard) {
	next := cfg.GetConfigForClient
	cfg.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		said.protos = h.SupportedProtos
		for _, p := range h.SupportedProtos {
			if id, ok := strings.CutPrefix(p, clusterName); ok {
				said.cluster = id
			}
			if release, ok := strings.CutPrefix(p, releaseName); ok {
				said.release = version.Parse(release)
			}
		}
		return next(h)
	}
}

// SetCluster notes of which cluster this node is: its connections to other nodes say
// so from now on, and nodes of another one are refused, also those that are connected.
func (m *Mux) SetCluster(id string) {
	m.cred.SetCluster(id)
	m.mu.Lock()
	defer m.mu.Unlock()
	for t := range m.open {
		if t.cluster != "" && t.cluster != id {
			_ = t.Conn.Close()
		}
	}
}

// sameCluster refuses a node of another cluster. One that names none is new.
func (m *Mux) sameCluster(t *trackedConn, proto, theirs string) error {
	if theirs == "" || !amongNodes(proto) {
		return nil
	}
	m.mu.Lock() // first: SetCluster sees it, or its identity is seen here
	t.cluster = theirs
	m.mu.Unlock()
	mine := m.cred.Cluster()
	if mine == "" || mine == theirs {
		return nil
	}
	return &redoubt.Error{Op: "open", Object: proto, Err: fmt.Errorf("this node belongs to cluster %.8s, but the connecting node belongs to cluster %.8s: %w", mine, theirs, redoubt.ErrDenied),
		Hint: "two clusters were created with the same node names; check on both nodes that data_dir is correct and mounted"}
}
