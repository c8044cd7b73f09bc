package keyring

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// Run publishes this node's public key, wraps the ring for other members, and restores the ring's
// document if it loses keys. It returns when ctx ends.
func (r *Ring) Run(ctx context.Context) {
	delay := backoff.Delay{Min: 50 * time.Millisecond, Max: 30 * time.Second}
	var settled uint64 // the revision of the documents at which nothing was left to do
	var reported string
	for ctx.Err() == nil {
		changed, revision := r.catalog.Changed(), r.catalog.DocumentRevision()+1
		if revision != settled && r.isMember() {
			wrote, err := r.maintain(ctx)
			// A site without a ring needs no key file.
			if s := r.current(); err != nil && ctx.Err() == nil && err.Error() != reported && (s.exists() || r.o.Expected) {
				reported = err.Error()
				r.o.Logger.Warn("cannot update the key ring; will retry", "err", err, "hint", redoubt.Hint(err))
			}
			if wrote || err != nil {
				_ = delay.Wait(ctx) // the loop checks ctx
				continue
			}
			settled, reported = revision, ""
			delay.Reset()
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (r *Ring) isMember() bool {
	n, ok := r.catalog.Node(r.o.Cluster.ID())
	return ok && n.State.Member()
}

// maintain does Run's work once.
func (r *Ring) maintain(ctx context.Context) (wrote bool, err error) {
	r.loadIdentity()
	// Amend costs a round trip to the leader, so the local catalog decides whether it is needed.
	docs, err := r.repairs(r.catalog)
	if wrote = len(docs) > 0; wrote && err == nil {
		err = r.o.Cluster.Amend(ctx, r.repairs)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return wrote, errors.Join(err, r.save())
}

// repairs returns the next document that this node has to write, if there is one.
func (r *Ring) repairs(c *catalog.Catalog) ([]catalog.Document, error) {
	s := r.current()
	if s.identity == nil {
		return nil, s.keyFile
	}
	self, mine := r.o.Cluster.ID(), s.identity.Recipient()
	nodes := published(c)
	if nodes[self] != mine {
		d, err := c.Document(nodeTable.Kind, string(self)), error(nil)
		d.Body, err = nodeTable.Encode(&mine)
		return []catalog.Document{d}, err
	}
	switch {
	case errors.Is(s.docErr, redoubt.ErrVersion):
		return nil, s.docErr
	case s.held == nil:
		return nil, nil
	case !s.doc.covers(&s.held.stored): // the document has lost keys
	case s.doc.newest() != s.held.newest(): // another node has to wrap the newest key for this one
		return nil, nil
	case s.accepted && maps.EqualFunc(s.doc.Nodes, nodes, func(w Wrapped, r secret.Recipient) bool { return w.Public == r.Public }):
		return nil, nil
	}
	return s.replace(c, s.held)
}

// replace returns the document that replaces the version from which s was made.
func (s *state) replace(c *catalog.Catalog, o *opened) ([]catalog.Document, error) {
	d, err := o.seal(c)
	if err != nil {
		return nil, err
	}
	d.Version = s.version
	return []catalog.Document{d}, nil
}
