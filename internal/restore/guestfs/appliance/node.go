package appliance

import (
	"context"
	"path"

	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
)

var errBadReply = failed("the libguestfs appliance has sent an invalid reply")

// node is a file in an appliance.
type node struct {
	ctx       context.Context
	appliance *Appliance
	drive     int
	path      string
	info      guestfs.Info
}

func (n *node) Info() guestfs.Info { return n.info }

func (n *node) child(i guestfs.Info) *node {
	i.Size, i.Problem, i.Format = max(i.Size, 0), oneLine(i.Problem), oneLine(i.Format)
	return &node{ctx: n.ctx, appliance: n.appliance, drive: n.drive, path: path.Join(n.path, i.Name), info: i}
}

func (n *node) Child(name string) (guestfs.Node, error) {
	r, err := n.appliance.ask(n.ctx, request{Op: opStat, Drive: n.drive, Path: path.Join(n.path, name)})
	if err != nil {
		return nil, err
	}
	if len(r.Entries) != 1 {
		return nil, errBadReply
	}
	r.Entries[0].Name = name
	return n.child(r.Entries[0]), nil
}

func (n *node) List(after string, limit int) ([]guestfs.Node, bool, error) {
	r, err := n.appliance.ask(n.ctx, request{Op: opList, Drive: n.drive, Path: n.path, After: after})
	if err != nil {
		return nil, false, err
	}
	if r.More && len(r.Entries) == 0 {
		return nil, false, errBadReply
	}
	var out []guestfs.Node
	for _, i := range r.Entries[:min(len(r.Entries), limit)] {
		out = append(out, n.child(i))
	}
	return out, r.More || len(r.Entries) > limit, nil
}

func (n *node) EachData(fn func(off uint64, data []byte) error) error {
	for off := int64(0); off < n.info.Size; {
		r, err := n.appliance.ask(n.ctx, request{Op: opRead, Drive: n.drive, Path: n.path, Offset: off})
		if err != nil {
			return err
		}
		if r.Next <= off || r.Next > n.info.Size {
			return errBadReply
		}
		if len(r.Pieces) == 0 {
			r.Pieces = []piece{{Offset: off}}
		}
		for _, p := range r.Pieces {
			if p.Offset < off || p.Offset > r.Next-int64(len(p.Data)) {
				return errBadReply
			}
			if err := fn(uint64(p.Offset), p.Data); err != nil {
				return err
			}
			off = p.Offset + int64(len(p.Data))
		}
		off = r.Next
	}
	return nil
}

func (n *node) Attributes() ([]guestfs.Attribute, error) {
	if n.info.NoAttributes {
		return nil, nil
	}
	r, err := n.appliance.ask(n.ctx, request{Op: opAttributes, Drive: n.drive, Path: n.path})
	if err != nil {
		return nil, err
	}
	return r.Attributes, nil
}
