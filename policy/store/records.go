package store

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
)

const (
	// MaxPolicies is how many policies a site can have.
	MaxPolicies = 256
	maxVersions = 32 // of one policy; older texts are forgotten
)

// Record is a policy with its past. What it holds is shared: do not change it.
type Record struct {
	Format   format         `json:"format"`
	Policy   *policy.Policy `json:"policy"`   // nil: deleted
	Versions []Version      `json:"versions"` // the oldest first
}

// Version is a text that was put, or a deletion.
type Version struct {
	Number uint64    `json:"number"`
	By     string    `json:"by"`
	At     time.Time `json:"at"`
	Text   []byte    `json:"text"` // none: the deletion
}

// Last returns the newest version.
func (r Record) Last() Version {
	if len(r.Versions) == 0 {
		return Version{}
	}
	return r.Versions[len(r.Versions)-1]
}

// then returns the record with one more version.
func (r Record) then(p *policy.Policy, v Version) Record {
	v.Number = r.Last().Number + 1
	kept := r.Versions[max(0, len(r.Versions)+1-maxVersions):]
	return Record{Policy: p, Versions: append(slices.Clone(kept), v)}
}

const opPut = "save policy"

// Put stores a text as the next version of the policy that it names; the same text again
// makes none. Unless replaces is 0, it must be the stored version: else ErrExists. A bad
// text gives an error that wraps config.Faults.
func (s *Store) Put(ctx context.Context, text []byte, replaces uint64, o Order) (*policy.Policy, []Change, error) {
	p, edit, err := PutEdit(text, replaces)
	if err != nil {
		return nil, nil, err
	}
	changes, err := s.Edit(ctx, opPut, p.Name, o, edit)
	return p, changes, err
}

// PutEdit returns the edit that Put makes. It sets the policy's version.
func PutEdit(text []byte, replaces uint64) (*policy.Policy, Edit, error) {
	p, err := policy.Parse(text)
	if err != nil {
		return nil, nil, &redoubt.Error{Op: opPut, Err: err, Hint: "every key is explained in docs/guides/policies.md"}
	}
	return p, func(d *documents, v Version) ([]catalog.Document, error) {
		r := d.records[p.Name].Value
		p.Version = r.Last().Number
		switch {
		case bytes.Equal(r.Last().Text, text):
			return nil, nil
		case replaces != 0 && replaces != p.Version:
			return nil, &redoubt.Error{Op: opPut, Object: p.Name, Err: fmt.Errorf("the policy is at version %d, not %d: %w", p.Version, replaces, redoubt.ErrExists), Hint: "to review the current version, run: redoubt policy show " + p.Name}
		case r.Policy == nil && len(d.policies) >= MaxPolicies:
			return nil, &redoubt.Error{Op: opPut, Object: p.Name, Err: fmt.Errorf("a site can have at most %d policies: %w", MaxPolicies, redoubt.ErrState), Hint: "delete a policy; `redoubt policy list` shows the policies that match no group"}
		}
		p.Version++
		v.Text = text
		return recordTable.Stage(&d.records, p.Name, r.then(p, v)), nil
	}, nil
}

// Delete ends a policy. Its versions stay, so that one can be put again.
func (s *Store) Delete(ctx context.Context, name string, o Order) ([]Change, error) {
	return s.Edit(ctx, "delete policy", name, o, DeleteEdit(name))
}

// DeleteEdit returns the edit that Delete makes.
func DeleteEdit(name string) Edit {
	return func(d *documents, v Version) ([]catalog.Document, error) {
		r := d.records[name].Value
		if r.Policy == nil {
			return nil, noPolicy(name)
		}
		return recordTable.Stage(&d.records, name, r.then(nil, v)), nil
	}
}

// Record returns a policy, also a deleted one, or ErrNotFound.
func (s *Store) Record(ctx context.Context, name string) (Record, error) {
	d, err := s.newest(ctx)
	if err != nil {
		return Record{}, err
	}
	r, ok := d.records[name]
	if !ok {
		return Record{}, noPolicy(name)
	}
	return r.Value, nil
}

func noPolicy(name string) error {
	return &redoubt.Error{Op: "find policy", Object: name, Err: redoubt.ErrNotFound, Hint: "run `redoubt policy list` to list the policies"}
}
