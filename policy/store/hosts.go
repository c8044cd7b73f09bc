package store

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"
	"unicode"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/policy"
)

// What a host may have the site store, besides catalog.MaxDocument.
const (
	maxReported = 4096     // groups
	reportRate  = 32 << 10 // bytes a second through one node, in at most one report
)

// report is what a host said last.
type report struct {
	Format format   `json:"format"`
	Digest string   `json:"digest"`
	Groups reported `json:"groups"`
}

// reported are groups by name. They are stored as a policy.Report.
type reported map[string]policy.Group

func (r reported) MarshalJSON() ([]byte, error) { return json.Marshal(policy.NewReport(r)) }

func (r *reported) UnmarshalJSON(b []byte) error {
	var packed policy.Report
	err := json.Unmarshal(b, &packed)
	*r = packed.Groups()
	return err
}

// Serve answers hosts, each about itself. A master target may be a host too.
func (s *Store) Serve(hosts *rpc.Server) {
	rpc.HandleJSON(hosts, policy.MethodFetch, forHosts(s.fetch))
	rpc.HandleJSON(hosts, policy.MethodPreview, forHosts(s.preview))
	rpc.HandleJSON(hosts, policy.MethodReport, forHosts(func(ctx context.Context, host string, r policy.Report) (any, error) {
		return nil, s.report(ctx, host, r)
	}))
}

func forHosts[Q, A any](h func(context.Context, string, Q) (A, error)) func(context.Context, pki.Identity, Q) (A, error) {
	return func(ctx context.Context, peer pki.Identity, question Q) (none A, _ error) {
		if peer.Role != pki.RoleSource && peer.Role != pki.RoleTarget {
			return none, &redoubt.Error{Op: "send policies to", Object: peer.String(), Err: redoubt.ErrDenied, Hint: "only protected hosts may make this call; use `redoubt policy list` instead"}
		}
		return h(ctx, peer.Name, question)
	}
}

// fetch gives an edition out only behind a barrier, so a host never gets an older one than
// it has. That nothing has changed is said without.
func (s *Store) fetch(ctx context.Context, host string, q policy.Question) (policy.Answer, error) {
	if _, ok := s.o.Cluster.Leader(); !ok {
		return policy.Answer{}, &redoubt.Error{Op: "send policies to", Object: host, Err: fmt.Errorf("this node cannot find the cluster's leader: %w", redoubt.ErrUnavailable), Hint: "check that more than half of the nodes are running"}
	}
	d, err := s.read()
	if err != nil {
		return policy.Answer{}, err
	}
	if a := d.answer(host); a.Digest == q.Have {
		a.Edition = nil
		return a, nil
	}
	if d, err = s.newest(ctx); err != nil {
		return policy.Answer{}, err
	}
	return d.answer(host), nil
}

func (d *documents) answer(host string) policy.Answer {
	e := policy.Edition{Set: d.set(host).Narrow(), Used: len(d.records) > 0}
	return policy.Answer{Edition: &e, Digest: policy.Digest(e), Report: d.reports[host].Value.Digest}
}

// report stores what a host says. A group that it leaves out keeps its labels as long as
// the site has the group: its points still need their retention.
func (s *Store) report(ctx context.Context, host string, r policy.Report) error {
	err := checkReport(r)
	if err == nil {
		err = s.admit(host, r)
	}
	if err != nil {
		return &redoubt.Error{Op: "store the policy report of host", Object: host, Err: err}
	}
	return s.amend(ctx, func(d *documents) ([]catalog.Document, error) {
		old, next := d.reports[host].Value, report{Digest: policy.Digest(r), Groups: r.Groups()}
		if old.Digest == next.Digest {
			return nil, nil
		}
		var docs []catalog.Document
		for name, was := range old.Groups {
			g, ok := s.o.Cluster.Catalog().Group(redoubt.GroupID(name))
			if !ok || g.Source != host {
				continue
			}
			is, ok := next.Groups[name]
			if !ok {
				next.Groups[name] = policy.Group{Labels: was.Labels, Gone: true}
			}
			if len(d.records) > 0 && !was.Gone && !maps.Equal(was.Labels, is.Labels) { // the old ones have their say first
				docs = append(docs, allotmentTable.Replace(d.allotments, g.UUID, new(s.retention(d, &g).next())))
				docs = append(docs, d.remember(&g)...)
			}
		}
		return append(docs, reportTable.Replace(d.reports, host, &next)), nil
	})
}

// checkReport refuses what no honest host says: operators read it on their terminals.
func checkReport(r policy.Report) error {
	n := 0
	for _, a := range r {
		if n += len(a.Names); n > maxReported {
			return fmt.Errorf("the report has more than %d groups: %w", maxReported, redoubt.ErrInvalid)
		}
		if err := config.CheckLabels("labels", a.Labels); err != nil {
			return err
		}
		for _, values := range []map[string]string{a.Own, a.Taken, a.Failed} {
			size := 0
			for key, value := range values {
				if size += len(key) + len(value); size > policy.MaxText || strings.ContainsFunc(value, unicode.IsControl) {
					return fmt.Errorf("the value of %.64q is too long or contains control characters: %w", key, redoubt.ErrInvalid)
				}
			}
		}
	}
	return nil
}

// admit bounds what a host adds to the Raft log.
func (s *Store) admit(host string, r policy.Report) error {
	b, _ := json.Marshal(r) // strings
	if len(b) > catalog.MaxDocument {
		return fmt.Errorf("the report has %d bytes, but the limit is %d: %w", len(b), catalog.MaxDocument, redoubt.ErrInvalid)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.o.Now()
	if now.Before(s.quiet[host]) {
		return fmt.Errorf("the host sent this policy report too soon after its previous one: %w", redoubt.ErrUnavailable)
	}
	s.quiet[host] = now.Add(time.Duration(1+len(b)/reportRate) * time.Second)
	return nil
}

const opLabel = "label host"

// Label sets and removes labels of a host, and returns those that it has then.
func (s *Store) Label(ctx context.Context, host string, set policy.Labels, remove []string, o Order) (policy.Labels, []Change, error) {
	labels, edit := LabelEdit(host, set, remove)
	changes, err := s.Edit(ctx, opLabel, host, o, edit)
	return labels, changes, err
}

// LabelEdit returns the edit that Label makes. It fills labels with the result.
func LabelEdit(host string, set policy.Labels, remove []string) (labels policy.Labels, _ Edit) {
	labels = policy.Labels{}
	return labels, func(d *documents, _ Version) ([]catalog.Document, error) {
		if err := redoubt.ValidName("host", host); err != nil {
			return nil, err
		}
		clear(labels)
		maps.Copy(labels, d.labels[host].Value.Edited(set, remove))
		if maps.Equal(labels, d.labels[host].Value) {
			return nil, nil
		}
		if err := config.CheckLabels("labels", labels); err != nil {
			return nil, &redoubt.Error{Op: opLabel, Object: host, Err: err}
		}
		return labelTable.Stage(&d.labels, host, labels), nil
	}
}

// preview tells a host how other labels would weaken the protection of one of its groups.
func (s *Store) preview(_ context.Context, host string, q policy.Relabelling) (texts []string, _ error) {
	before, err := s.read()
	g, exists := s.o.Cluster.Catalog().Group(redoubt.GroupID(q.Group))
	if err != nil || !exists || g.Source != host {
		return nil, err
	}
	after := *before
	said, _ := before.reported(&g)
	reportTable.Stage(&after.reports, host, report{Groups: reported{q.Group: {Labels: said.Labels.Edited(q.Set, q.Remove)}}})
	return DescribeWeakenings(s.effects(before, &after, &g)), nil
}

// Heard reports whether a host has ever told this site of its groups.
func (s *Store) Heard(host string) bool {
	return s.o.Cluster.Catalog().Document(reportTable.Kind, host).Version != 0
}

// Value returns what the policies say about a key of a group, or "".
func (s *Store) Value(g *catalog.Group, key string) string {
	d, err := s.read()
	if err != nil { // health reports an unreadable document
		return ""
	}
	value, _ := d.decide(g).Value(key)
	return value
}

// GroupLabels returns the labels that a host last reported for one of its groups. Do not change them.
func (s *Store) GroupLabels(host, group string) map[string]string {
	d, err := s.read()
	if err != nil { // health reports an unreadable document
		return nil
	}
	return d.reports[host].Value.Groups[group].Labels
}
