package enrol

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// State says whether a host gets certificates.
type State string

// The states.
const (
	Pending  State = "pending"
	Approved State = "approved"
	Denied   State = "denied"
	Revoked  State = "revoked"
)

// Host is the holder of a certificate: a source, a node, a client of disks or a person.
type Host struct {
	Role  pki.Role        `json:"role"`
	Name  string          `json:"name"`
	Alias string          `json:"alias,omitempty"` // what operators call it, if not Name
	State State           `json:"state"`
	Key   pki.Fingerprint `json:"key"` // empty: its certificates are issued by hand
	Hosts []string        `json:"hosts,omitempty"`

	From   string            `json:"from,omitempty"` // the address that it joined from
	Token  string            `json:"token,omitempty"`
	Labels map[string]string `json:"labels,omitempty"` // of the token, until it is approved

	InvitedBy string    `json:"invited_by,omitempty"` // who made the token
	RevokedAt time.Time `json:"revoked_at,omitzero"`

	// What it had when it asked last.
	Issuer pki.Fingerprint `json:"issuer,omitempty"`
	Ends   time.Time       `json:"ends,omitzero"`
	Ready  pki.Fingerprint `json:"ready,omitempty"`

	Groups []redoubt.GroupID `json:"-"`
}

// ID returns the identity in its certificate.
func (h Host) ID() pki.Identity { return pki.Identity{Role: h.Role, Name: h.Name} }

func (h *Host) note(a application, t pki.Trust) {
	if ca := t.IssuerOf(a.shown); ca != nil {
		h.Issuer, h.Ends = pki.KeyOf(ca), a.shown.NotAfter
	}
	if a.Ready == t.Next {
		h.Ready = a.Ready
	}
}

func (b *book) putHost(h Host) { put(b, hostTable, h.ID().String(), &h) }

// approve lets the host's key have its name.
func (b *book) approve(h *Host) {
	if _, was := b.site.Revoked[h.ID().String()]; was {
		b.revoke(h.ID(), h.Key)
	}
	if len(h.Labels) > 0 && h.Role == pki.RoleSource {
		given, _ := get(b, labelTable, h.Name) // by an operator, while it waited
		labels := maps.Clone(h.Labels)
		maps.Copy(labels, given)
		put(b, labelTable, h.Name, &labels)
	}
	h.State, h.Labels = Approved, nil
}

// revoke refuses the certificates of id, but for those of one key if it is given. A person's
// tokens end too, because they would let the holder of the old key back in.
func (b *book) revoke(id pki.Identity, but pki.Fingerprint) {
	if b.site.Revoked == nil {
		b.site.Revoked = map[string]pki.Fingerprint{}
	}
	b.site.Revoked[id.String()] = but
	b.endTokensOf(id)
	b.endRescues(id)
}

// hosts returns those that have joined, and the nodes and sources with certificates by
// hand, by role and name. Nodes that were removed and not revoked are among them, as denied.
func (b *book) hosts() []Host {
	by := map[pki.Identity]Host{}
	for _, h := range all(b, hostTable) {
		if n, ok := b.catalog.Node(redoubt.NodeID(h.Name)); ok && h.Role == pki.RoleTarget && h.State == Approved && n.State == catalog.NodeRemoved {
			h.State = Denied
		}
		by[h.ID()] = h
	}
	enter := func(role pki.Role, name string, groups ...redoubt.GroupID) {
		h, ok := by[pki.Identity{Role: role, Name: name}]
		if !ok {
			h = Host{Role: role, Name: name, State: Approved}
		}
		h.Groups = append(h.Groups, groups...)
		by[h.ID()] = h
	}
	for _, n := range b.catalog.Nodes() {
		enter(pki.RoleTarget, string(n.ID))
	}
	for _, g := range b.catalog.Groups() {
		enter(pki.RoleSource, g.Source, g.ID)
	}
	return slices.SortedFunc(maps.Values(by), func(a, b Host) int { return cmp.Compare(a.ID().String(), b.ID().String()) })
}

// find returns the host that an operator means by NAME or ROLE/NAME.
func (b *book) find(name string) (Host, error) {
	folded := pki.FoldName(name)
	found := slices.DeleteFunc(b.hosts(), func(h Host) bool {
		short := strings.TrimPrefix(folded, string(h.Role)+"/")
		return short != h.Name && short != cmp.Or(h.Alias, h.Name)
	})
	switch len(found) {
	case 0:
		return Host{}, refuse("find host", name, redoubt.ErrNotFound, "run `redoubt host list` to list the hosts; to revoke a user of the console or a certificate that was issued by hand, name it as ROLE/NAME", "no host has this name")
	case 1:
		return found[0], nil
	}
	return Host{}, refuse("find host", name, redoubt.ErrInvalid, "name the host as ROLE/NAME", "the name matches both %s and %s", found[0].ID(), found[1].ID())
}

// vacant refuses a name that is taken: with it come the groups of its holder.
func (b *book) vacant(id pki.Identity) error {
	if err := id.Validate(); err != nil {
		return err
	}
	n, known := b.catalog.Node(redoubt.NodeID(id.Name))
	if _, err := b.find(id.String()); err == nil || id.Role == pki.RoleTarget && known && n.State != catalog.NodeInvited {
		return refuse("assign the name", id.String(), redoubt.ErrExists,
			"choose another name with --name; to replace the host that has this name, run: redoubt token create --role "+string(id.Role)+" --name "+id.Name, "the name is taken")
	}
	return nil
}
