package site

import "context"

// NewSource prepares a further protected host, whose group has its name. It starts nothing,
// and the host is none of Nodes.
func (s *Site) NewSource(ctx context.Context, name string, disks ...Disk) (*Node, error) {
	return s.NewHost(ctx, name, name, disks, nil)
}

// NewHost is like NewSource for a host with several groups, which are given as in Options.
// It replicates through the relays, if there are any.
func (s *Site) NewHost(ctx context.Context, name, group string, disks []Disk, others []string, relays ...*Node) (*Node, error) {
	ports, err := s.newPorts(1)
	if err != nil {
		return nil, err
	}
	n := s.node(name, ports[0])
	n.relays = relays
	its := *s
	its.Source, its.Group, its.Disks, its.Others = n, group, disks, others
	if err := its.certificate(ctx, n); err != nil {
		return nil, err
	}
	return n, its.config(n)
}
