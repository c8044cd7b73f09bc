package keyring

import (
	"context"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// maxGenerations limits the rotations of a site, because no key is ever dropped.
const maxGenerations = 1000

// Create returns the document of a new ring, or none if the site has one. It fails with
// ErrUnavailable until every member has published its public key, which older versions never do.
func (r *Ring) Create(c *catalog.Catalog, recovery secret.Recipient, encrypt bool) ([]catalog.Document, error) {
	s := r.current()
	if s.exists() {
		return nil, nil
	}
	if err := r.allPublished(c); err != nil {
		return nil, err
	}
	o := opened{stored{Encrypt: encrypt, Created: r.o.Now().UTC()}, contents{Recovery: recovery}}
	return s.replace(c, o.withKeys([]secret.Key{secret.NewKey()}))
}

func (r *Ring) allPublished(c *catalog.Catalog) error {
	if err := r.current().keyFile; err != nil {
		return err
	}
	nodes, members := published(c), []redoubt.NodeID{r.o.Cluster.ID()}
	for _, n := range c.Nodes() {
		if n.State.Member() {
			members = append(members, n.ID)
		}
	}
	for _, id := range members {
		if _, ok := nodes[id]; !ok {
			return &redoubt.Error{Op: "share the site's keys with node", Object: string(id), Err: fmt.Errorf("the node has no key file yet: %w", redoubt.ErrUnavailable),
				Hint: "upgrade and start every node; if this one runs the current version, check that it can write its identity directory, or set target.key_file"}
		}
	}
	return nil
}

// Init gives the site a ring with this recovery key, and turns encryption on if encrypt is set. If
// the site has a ring already, recovery must be empty or the same.
func (r *Ring) Init(ctx context.Context, recovery secret.Recipient, encrypt bool) error {
	return r.o.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		s := r.current()
		if !s.exists() {
			return r.Create(c, recovery, encrypt)
		}
		held, err := s.usable()
		switch {
		case err != nil:
			return nil, err
		case recovery.Public != "" && recovery != held.secrets.Recovery:
			return nil, &redoubt.Error{Op: "create a recovery key", Err: fmt.Errorf("the site has one: %w", redoubt.ErrExists), Hint: "to replace it, run: redoubt key rotate --key FILE"}
		case !encrypt || s.encrypts():
			return nil, nil
		}
		if err := r.allPublished(c); err != nil {
			return nil, err
		}
		o := *held
		o.Encrypt = true
		return s.replace(c, &o)
	})
}

// unlock opens the ring with its newest site key, which the caller has unwrapped with a recovery key.
func (s *state) unlock(siteKey secret.Key) (*opened, error) {
	ring := s.newestRing()
	if ring == nil {
		return nil, ErrNoRecoveryKey
	}
	o, err := ring.open(siteKey)
	if err != nil {
		return nil, &redoubt.Error{Op: "open the key ring", Err: err, Hint: "use the site's current recovery key; its fingerprint is shown by: redoubt key status"}
	}
	return o, nil
}

// Rotate makes next the pending recovery key. siteKey proves that the caller has the current
// recovery key. If it is nil, the caller must have been authorised in another way.
func (r *Ring) Rotate(ctx context.Context, siteKey *secret.Key, next secret.Recipient) error {
	return r.o.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		s := r.current()
		held, err := s.usable()
		if siteKey != nil {
			held, err = s.unlock(*siteKey)
		}
		switch {
		case err != nil:
			return nil, err
		case next.Public == "" || next.Public == held.secrets.Recovery.Public:
			return nil, &redoubt.Error{Op: "rotate the keys", Err: fmt.Errorf("the request has no new recovery key: %w", redoubt.ErrInvalid)}
		case len(held.IDs) >= maxGenerations:
			return nil, &redoubt.Error{Op: "rotate the keys", Err: fmt.Errorf("a site can have at most %d generations of keys: %w", maxGenerations, redoubt.ErrState)}
		}
		o := *held
		o.secrets.Pending = next
		return s.replace(c, &o)
	})
}

// Verify records that the recovery key with this public half has unwrapped siteKey. It first calls
// test with the keys that follow from siteKey alone. If the recovery key is the pending one, Verify
// completes the rotation. Nodes that lack the keys get them.
func (r *Ring) Verify(ctx context.Context, siteKey secret.Key, public string, test func(secret.GroupKeys) error) (rotated bool, err error) {
	err = r.o.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		s := r.current()
		o, err := s.unlock(siteKey)
		if err == nil {
			err = test(o)
		}
		if err != nil {
			return nil, err
		}
		o.Verified = r.o.Now().UTC()
		if rotated = public != "" && public == o.secrets.Pending.Public; rotated {
			o.secrets.Recovery, o.secrets.Pending, o.Created = o.secrets.Pending, secret.Recipient{}, o.Verified
			o = o.withKeys(append(slices.Clone(o.secrets.Keys), secret.NewKey()))
		} else if public != o.secrets.Recovery.Public {
			return nil, &redoubt.Error{Op: "verify the recovery key", Err: secret.ErrWrongKey}
		}
		return s.replace(c, o)
	})
	return rotated && err == nil, err
}
