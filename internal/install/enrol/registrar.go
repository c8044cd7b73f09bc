package enrol

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// Life is for how long the site's certificates are valid. They are renewed after two thirds of it.
const Life = 365 * 24 * time.Hour

const (
	pace     = 250 * time.Millisecond // at which memory is looked at for something to do
	patience = 8 * time.Second        // with a node, or with the cluster
)

// Registrar is the site's authority at one of its nodes. It may be used concurrently.
type Registrar struct {
	node *cluster.Node
	cred *pki.Credentials
	turn chan struct{} // one book at a time: the others would be in vain

	publicKey PublicKeyFunc

	inUse atomic.Pointer[func(pki.Identity) string] // see ReserveNames
	joins atomic.Pointer[func(Join)]                // see OnJoin

	mu     sync.Mutex
	cached *view
}

// NewRegistrar returns that of a node, and has it answer applicants at port and Agents at calls.
func NewRegistrar(node *cluster.Node, cred *pki.Credentials, publicKey PublicKeyFunc, port *netmux.Mux, calls *rpc.Server, log *slog.Logger) *Registrar {
	r := &Registrar{node: node, cred: cred, publicKey: publicKey, turn: make(chan struct{}, 1)}
	port.HandleApplicants(serve(r.apply, log))
	rpc.HandleJSON(calls, methodTrust, r.awaitTrust)
	rpc.HandleJSON(calls, methodPublicKey, func(context.Context, pki.Identity, struct{}) (secret.PublicKey, error) { return publicKey() })
	return r
}

// amend has change read a book that is up to date, and commits what it has changed there.
func (r *Registrar) amend(ctx context.Context, change func(*book) error) error {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return refuse("read or update the site's certificate records", "", redoubt.ErrUnavailable, "check that more than half of the nodes are running", "%v", ctx.Err())
	}
	return r.node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		b := openBook(c, r.cred.Now())
		r.catchUp(b)
		if err := change(b); err != nil {
			return nil, err
		}
		return b.close()
	})
}

// catchUp enters what the node knows better than the book: the trust of a site that was just
// founded, or whose catalog is from a backup, and where the nodes are.
func (r *Registrar) catchUp(b *book) {
	if own := r.cred.Trust(); own.Serial > b.site.Serial {
		clone, _ := decode(b, siteTable, catalog.Document{Body: encode(own)})
		b.site.Trust = clone.Trust
	}
	if len(b.site.Authorities) == 0 {
		return
	}
	b.site.Nodes = nil
	for _, n := range b.catalog.Nodes() {
		b.site.Nodes = append(b.site.Nodes, n.Addr)
	}
}

// Run does the leader's part until ctx is done: it keeps the site's document up to date,
// and takes a rotation from step to step.
func (r *Registrar) Run(ctx context.Context, log *slog.Logger) {
	for range uptime.Aligned(ctx, pace) {
		if !r.node.IsLeader() || r.cred.Trust().Serial == 0 {
			continue
		}
		b := openBook(r.node.Catalog(), r.cred.Now())
		r.catchUp(b)
		b.advance()
		if due, _ := b.close(); len(due) == 0 {
			continue
		}
		step, cancel := context.WithTimeout(ctx, patience)
		if err := r.amend(step, func(b *book) error { b.advance(); return nil }); err != nil {
			log.Debug("cannot update the site's CA and revocation records yet", "err", err)
		}
		cancel()
	}
}

// signer returns the authority that issues.
func (r *Registrar) signer(t pki.Trust) (*pki.Signer, error) {
	const op = "issue certificate"
	if t.Signer == "" {
		return nil, refuse(op, "", redoubt.ErrState, "issue certificates with `redoubt ca issue`, or give the site a CA with `redoubt ca delegate` and `redoubt site rotate --authority`; see docs/guides/certificates.md", "this site has no CA of its own")
	}
	s, err := r.cred.Signer(t.Signer)
	if errors.Is(err, redoubt.ErrNotFound) {
		return nil, refuse(op, "", redoubt.ErrUnavailable, "the node will fetch the key from another node; if no node has the key, run: redoubt site rotate", "node %s does not have the CA's key", r.node.ID())
	}
	return s, err
}

// view is what this node's copy of the catalog had at a revision. It does not change.
type view struct {
	revision uint64
	trust    pki.Trust
	hosts    []Host
}

func (r *Registrar) view() *view {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.node.Catalog()
	if revision := c.DocumentRevision(); r.cached == nil || r.cached.revision != revision {
		b := openBook(c, time.Time{})
		r.cached = &view{revision, b.site.Trust, all(b, hostTable)}
	}
	return r.cached
}

// awaitTrust answers when this node knows a newer trust than the caller's.
func (r *Registrar) awaitTrust(ctx context.Context, _ pki.Identity, serial uint64) (pki.Trust, error) {
	for {
		if t := r.view().trust; t.Serial > serial {
			return t, nil
		}
		if !sleep(ctx, uptime.UntilTick(pace)) {
			return pki.Trust{}, ctx.Err()
		}
	}
}

// sleep reports whether ctx has lasted.
func sleep(ctx context.Context, d time.Duration) bool {
	return uptime.Sleep(ctx, d) == nil && ctx.Err() == nil
}
