package site

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
)

// NewRelay prepares a relay of the primary site; keys are further ones of its section, such as
// "room: 1GiB". It starts nothing, and the relay is none of Nodes.
func (s *Site) NewRelay(ctx context.Context, name string, keys ...string) (*Node, error) {
	ports, err := s.newPorts(1)
	if err != nil {
		return nil, err
	}
	n := s.node(name, ports[0])
	host, _, err := net.SplitHostPort(n.Addr)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(n.Dir, 0o700); err != nil {
		return nil, err
	}
	if err := s.issue(ctx, "relay", name, host, filepath.Join(n.Dir, "id")); err != nil {
		return nil, err
	}
	return n, s.ConfigureRelay(n, keys...)
}

// ConfigureRelay gives a relay other keys, with its next start.
func (s *Site) ConfigureRelay(n *Node, keys ...string) error {
	text := fmt.Sprintf("%srelay:\n  targets: [%s]\n  %s\n", n.common(), s.targetsOf(n), strings.Join(keys, "\n  "))
	return os.WriteFile(n.Config(), []byte(text), 0o600)
}

// UseRelays has the source name these relays before the targets, from its next start.
func (s *Site) UseRelays(relays ...*Node) error {
	s.Source.relays = relays
	return s.config(s.Source)
}

// targetsOf returns the ways of a host to the secondary site, as its configuration lists them.
func (s *Site) targetsOf(n *Node) string {
	var list []string
	for _, r := range n.relays {
		list = append(list, fmt.Sprintf(`"relay/%s@%s"`, r.Name, r.Addr))
	}
	for _, t := range s.Targets {
		list = append(list, fmt.Sprintf("%q", t.Addr))
	}
	return strings.Join(list, ", ")
}
