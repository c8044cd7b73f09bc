package guests

import (
	"context"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/server/register"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// A Record says on which VM a protected server runs. It outlives the VM.
type Record struct {
	GroupUUID string            `json:"group_uuid"`
	VM        vcenter.Ref       `json:"vm,omitzero"` // zero if the match is refused
	Path      string            `json:"path,omitempty"`
	Hardware  *vcenter.Hardware `json:"hardware,omitempty"` // nil until vCenter has described the VM
	// Problem is what was wrong when the record was last compared with vCenter, or nil.
	Problem *vcenter.Failure `json:"problem,omitempty"`
}

// incomplete returns why the recorded hardware is not enough to create the VM again, or nil. It is also
// nil while the record has a problem, because the VM may then be gone, and the hint would come too late.
func (r *Record) incomplete() *vcenter.Failure {
	if r.Hardware == nil || r.Problem != nil || len(r.Hardware.UnknownNetworks()) == 0 {
		return nil
	}
	return &vcenter.Failure{Cause: vcenter.ErrRefused, Message: "vCenter does not name the network of card " + strings.Join(r.Hardware.UnknownNetworks(), ", "),
		Hint: "check that the card's port group exists, and that the site's vCenter user may see it and its switch; the site looks again within an hour"}
}

// A member is a protected server, with its record if it has one.
type member struct {
	group    catalog.Group
	identity string // server.Hardware.ID
	macs     []string
	record   *Record
	version  uint64 // of the record's document
}

// memberOf returns nil if the group is not a server.
func memberOf(c *catalog.Catalog, g catalog.Group) (*member, error) {
	d, err := register.Description(c, g)
	if d == nil {
		return nil, err
	}
	stored := c.Document(recordTable.Kind, string(g.ID))
	m := &member{group: g, identity: d.Hardware.ID, version: stored.Version}
	for _, nic := range d.Hardware.NICs {
		m.macs = append(m.macs, nic.MAC)
	}
	r, err := recordTable.Decode(stored)
	if r != nil && r.GroupUUID == g.UUID && (r.VM == vcenter.Ref{} || slices.Contains(m.uuids(), r.VM.BIOSUUID)) { // The server may have moved to other hardware.
		m.record = r
	}
	return m, err
}

// member returns nil if the site is not connected, or the group is not a server.
func (s *Site) member(id redoubt.GroupID) (*member, error) {
	if settings, err := s.Settings(); settings == nil {
		return nil, err
	}
	c := s.Cluster.Catalog()
	g, _ := c.Group(id)
	return memberOf(c, g)
}

// uuids returns the BIOS UUIDs that the server's VM can have.
func (m *member) uuids() []string {
	if uuid, ok := strings.CutPrefix(strings.ToLower(m.identity), "uuid:"); ok && uuid != "" {
		return vcenter.UUIDForms(uuid)
	}
	return nil
}

// VM returns the record of a group from this node's catalog. It returns nil if the site is not
// connected or knows no VM of the group, and an error that wraps vcenter.ErrAmbiguous if the match was
// refused. A VM that was matched once is returned even if it has been deleted or cloned since. Client
// finds that out when it is used.
func (s *Site) VM(id redoubt.GroupID) (*Record, error) {
	m, err := s.member(id)
	if m == nil || m.record == nil {
		return nil, err
	}
	if f := m.record.Problem; f != nil && m.record.VM == (vcenter.Ref{}) {
		return nil, &redoubt.Error{Op: "find the VM of group", Object: string(id), Err: f, Hint: f.Hint}
	}
	return m.record, nil
}

// ProductionOn returns a group other than except that has its production on the VM, as after a
// reinstallation, or "". It goes by the servers' own identities, because only one of them is matched.
func (s *Site) ProductionOn(vm vcenter.Ref, except redoubt.GroupID) (redoubt.GroupID, error) {
	c := s.Cluster.Catalog()
	for _, g := range c.Groups() {
		if g.ID == except || g.State == catalog.StateUnprotected || g.Writer != catalog.SourceWriter(g.Source) {
			continue
		}
		if m, err := memberOf(c, g); err != nil {
			return "", err
		} else if m != nil && slices.Contains(m.uuids(), vm.BIOSUUID) {
			return g.ID, nil
		}
	}
	return "", nil
}

// Replace makes vm, which Client.Create has returned, the VM of a group.
func (s *Site) Replace(ctx context.Context, id redoubt.GroupID, vm vcenter.Ref) error {
	return s.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		r, err := recordTable.Get(c, string(id))
		if err != nil {
			return nil, err
		} else if r == nil {
			return nil, &redoubt.Error{Op: "find the recorded VM of group", Object: string(id), Err: redoubt.ErrNotFound}
		}
		r.VM, r.Problem = vm, nil
		return recordTable.Put(c, string(id), r)
	})
}
