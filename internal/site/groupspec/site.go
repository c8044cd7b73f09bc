package groupspec

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// record is the document of a host.
type record struct {
	Specs   map[string]Spec `json:"specs,omitempty"`
	Missing []string        `json:"missing,omitempty"` // the site's groups that the host left out
}

var records = document.Versioned[record]("group-specs")

// A host may change its document through one node once a second, and less often if it is large.
const (
	bytesPerSecond = 32 << 10
	burst          = 10 * time.Second
)

// Cluster is what a Site needs of a cluster.Node.
type Cluster interface {
	Catalog() *catalog.Catalog
	Barrier(ctx context.Context) error
	Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error
}

// Site is one node's access to the Specs. It is safe for concurrent use.
type Site struct {
	cluster Cluster
	labels  func(host, group string) map[string]string

	mu    sync.Mutex
	busy  map[string]time.Time              // by host: until when its earlier changes count against it
	cache map[string]document.Entry[record] // by host
}

// NewSite returns the Site of a node. labels returns the labels of a group whose host was lost
// before it sent any Spec.
func NewSite(c Cluster, labels func(host, group string) map[string]string) *Site {
	return &Site{cluster: c, labels: labels, busy: map[string]time.Time{}, cache: map[string]document.Entry[record]{}}
}

// Serve answers hosts, each about its own groups.
func (s *Site) Serve(hosts *rpc.Server) {
	rpc.HandleJSON(hosts, MethodStore, ForHosts(s.Store))
	rpc.HandleJSON(hosts, MethodFind, ForHosts(s.Find))
}

// ForHosts returns a handler that refuses callers other than hosts, and gives h the name of the host.
func ForHosts[Q, A any](h func(context.Context, string, Q) (A, error)) func(context.Context, pki.Identity, Q) (A, error) {
	return func(ctx context.Context, peer pki.Identity, question Q) (none A, _ error) {
		if peer.Role != pki.RoleSource && peer.Role != pki.RoleTarget { // a master target may be a host too
			return none, &redoubt.Error{Op: "answer a request about group settings from", Object: peer.String(), Err: fmt.Errorf("the caller is not a protected host: %w", redoubt.ErrDenied)}
		}
		return h(ctx, peer.Name, question)
	}
}

// Store saves the Specs of all groups that a host has, and returns the groups that wait for it.
func (s *Site) Store(ctx context.Context, host string, specs map[string]Spec) (out Stored, err error) {
	err = s.cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		old, err := s.read(host)
		if err != nil {
			return nil, err
		}
		out = Stored{}
		next := record{Specs: map[string]Spec{}}
		maps.Copy(next.Specs, specs)
		for _, g := range c.Groups() {
			name := string(g.ID)
			if _, has := specs[name]; has || g.Source != host {
				continue
			}
			if spec, ok := old.Specs[name]; ok {
				next.Specs[name] = spec
			}
			next.Missing = append(next.Missing, name)
			if w := s.waiting(g, old); w != nil {
				out.Waiting = append(out.Waiting, *w)
			}
		}
		value := &next
		if len(next.Specs)+len(next.Missing) == 0 {
			value = nil
		}
		docs, err := records.Put(c, host, value)
		switch {
		case err != nil || len(docs) == 0:
			return nil, err
		case len(docs[0].Body) > catalog.MaxDocument:
			return nil, fmt.Errorf("the group settings of host %s take %d bytes, but the limit is %d: %w", host, len(docs[0].Body), catalog.MaxDocument, redoubt.ErrInvalid)
		case !s.admit(host, len(docs[0].Body)):
			out.Again = true
			return nil, nil
		}
		return docs, nil
	})
	return out, err
}

// admit limits what a host adds to the Raft log.
func (s *Site) admit(host string, bytes int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, until := time.Now(), s.busy[host]
	if until.Sub(now) > burst {
		return false
	}
	if until.Before(now) {
		until = now
	}
	s.busy[host] = until.Add(time.Duration(1+bytes/bytesPerSecond) * time.Second)
	return true
}

// Find returns a group that the host does not have, or nil if the site protects no such group for it.
func (s *Site) Find(ctx context.Context, host, group string) (*Waiting, error) {
	if err := s.cluster.Barrier(ctx); err != nil {
		return nil, err
	}
	g, ok := s.cluster.Catalog().Group(redoubt.GroupID(group))
	if !ok || g.Source != host {
		return nil, nil
	}
	r, err := s.read(host)
	if err != nil {
		return nil, err
	}
	return s.waiting(g, r), nil
}

// Setting returns the value that a group's host has last reported for a key. It is empty if the host does not set it.
func (s *Site) Setting(g catalog.Group, key string) string {
	r, _ := s.read(g.Source) // health reports an unreadable document
	return r.Specs[string(g.ID)].Settings[key]
}

// Missing returns g if it waits for its host, according to the host's last report. Otherwise it returns nil.
func (s *Site) Missing(g catalog.Group) *Waiting {
	r, err := s.read(g.Source)
	if err != nil || !slices.Contains(r.Missing, string(g.ID)) { // health reports an unreadable document
		return nil
	}
	return s.waiting(g, r)
}

func (s *Site) waiting(g catalog.Group, r record) *Waiting {
	if g.State == catalog.StateUnprotected {
		return nil
	}
	spec, reported := r.Specs[string(g.ID)]
	if !reported {
		spec.Labels = s.labels(g.Source, string(g.ID))
	}
	// Until a failover is committed, a cancel would make the host's disks production again.
	failedOver := g.Writer != catalog.SourceWriter(g.Source) && g.State != catalog.StateFailoverCommitPending
	w := &Waiting{Name: string(g.ID), FailedOver: failedOver, Reported: reported,
		Spec: Spec{Labels: spec.Labels, Settings: spec.Settings}}
	for _, d := range g.Disks {
		disk := Disk{Name: d.Name}
		if i := slices.IndexFunc(spec.Disks, func(k Disk) bool { return k.Name == d.Name }); i >= 0 {
			disk = spec.Disks[i]
		}
		disk.Size = d.Size
		w.Disks = append(w.Disks, disk)
	}
	return w
}

// read returns the host's document, which is shared and must not be changed.
func (s *Site) read(host string) (record, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry, err := records.Refresh(s.cache[host], s.cluster.Catalog().Document(records.Kind, host))
	s.cache[host] = entry
	return entry.Value, err
}
