package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	sitelink "github.com/redoubt-dr/redoubt/link"
	"github.com/redoubt-dr/redoubt/seed"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target"
)

// links answers what spares the link between the sites: limits and seeds.
type links struct{ *roles }

// SetLink adds or replaces a limit.
func (s *links) SetLink(ctx context.Context, r *adminv1.SetLinkRequest) (*adminv1.SetLinkResponse, error) {
	if err := sitelink.Set(ctx, s.target.Node, sitelink.Limit{Name: r.GetName(), Schedule: r.GetLimit(), Labels: r.GetLabels()}); err != nil {
		return nil, err
	}
	all, err := s.ListLinks(ctx, nil)
	return &adminv1.SetLinkResponse{Links: all.GetLinks()}, err
}

// DeleteLink takes a limit away.
func (s *links) DeleteLink(ctx context.Context, r *adminv1.DeleteLinkRequest) (*adminv1.DeleteLinkResponse, error) {
	return &adminv1.DeleteLinkResponse{}, sitelink.Delete(ctx, s.target.Node, r.GetName())
}

// ListLinks lists the limits, with the hosts under each.
func (s *links) ListLinks(ctx context.Context, _ *adminv1.ListLinksRequest) (*adminv1.ListLinksResponse, error) {
	if err := s.target.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	c, hosts := s.target.Node.Catalog(), map[string][]string{}
	for _, g := range c.Groups() {
		if l, err := sitelink.Of(c, g.Source); err != nil {
			return nil, err
		} else if l != nil {
			hosts[l.Name] = append(hosts[l.Name], g.Source)
		}
	}
	all, err := sitelink.Limits(c)
	out := &adminv1.ListLinksResponse{}
	for _, l := range all {
		schedule, err := config.ParseLimit(l.Schedule)
		if err != nil {
			return nil, err
		}
		slices.Sort(hosts[l.Name])
		out.Links = append(out.Links, &adminv1.LinkLimit{Name: l.Name, Limit: l.Schedule, Labels: l.Labels,
			BytesPerSecond: uint64(schedule.At(time.Now())), Hosts: slices.Compact(hosts[l.Name])})
	}
	return out, err
}

// ExportSeed streams a group's disks as a seed.
func (s *links) ExportSeed(ctx context.Context, r *adminv1.ExportSeedRequest, out *connect.ServerStream[adminv1.ExportSeedResponse]) error {
	g, err := s.source.Group(redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return err
	}
	return g.WriteSeed(ctx, seedStream{out})
}

type seedStream struct {
	*connect.ServerStream[adminv1.ExportSeedResponse]
}

func (s seedStream) Write(p []byte) (int, error) {
	return len(p), s.Send(&adminv1.ExportSeedResponse{Data: p})
}

// UnlockSeed returns the key of an encrypted seed. The caller decrypts the seed, so that it can be
// imported even if the group's owner runs an older version.
func (s *links) UnlockSeed(_ context.Context, r *adminv1.UnlockSeedRequest) (*adminv1.UnlockSeedResponse, error) {
	lock := seed.Lock{Group: redoubt.GroupID(r.GetGroup()), Digest: r.GetHeaderSha256(), Key: r.GetLockedKey()}
	key, err := s.target.Keys.Unlock(lock.Key, lock.Label())
	if errors.Is(err, secret.ErrWrongKey) {
		return nil, &redoubt.Error{Op: "decrypt the seed file of group", Object: r.GetGroup(), Err: fmt.Errorf("the seed was encrypted for another site, or has been altered: %w", redoubt.ErrInvalid),
			Hint: "import it at the site that its host had joined, or export the seed again"}
	} else if err != nil {
		return nil, err
	}
	return &adminv1.UnlockSeedResponse{Key: key[:]}, nil
}

// ImportSeed stores a part of a seed.
func (s *links) ImportSeed(ctx context.Context, r *adminv1.ImportSeedRequest) (*adminv1.ImportSeedResponse, error) {
	stored, over, err := s.target.Store.ImportSeed(ctx, target.SeedPart{Group: redoubt.GroupID(r.GetGroup()), UUID: r.GetUuid(), Seed: r.GetId(),
		First: r.GetFirst(), Deltas: r.GetDeltas(), Last: r.GetLast()})
	return &adminv1.ImportSeedResponse{Stored: stored, Over: over}, err
}

// delays is nil if there are none.
func delays(d ship.Delays, seeding bool) *adminv1.Delays {
	d.Scan = ship.Scan{} // see noteScan
	switch {
	case seeding:
		return &adminv1.Delays{Seeding: true}
	case d == ship.Delays{}:
		return nil
	}
	return &adminv1.Delays{FirstCopy: d.FirstCopy, Limit: d.Limit, AddingDisks: d.Adding}
}

// noteScan adds the progress of a comparison to the status of a captured group. c may be nil.
func noteScan(c *adminv1.Capture, s ship.Scan) {
	if c != nil && s.Done < s.Total {
		c.Scan = &adminv1.ScanProgress{DoneBytes: s.Done, TotalBytes: s.Total, RemainingSeconds: s.Remaining.Seconds()}
	}
}

// noteDelays adds to a group's status why it ships less than it could.
func (s *secondary) noteDelays(out *adminv1.Group, g *catalog.Group) {
	out.Delays = delays(s.target.Store.Delays(g.ID), s.target.Store.Seeding(g))
	switch {
	case out.Delays.GetSeeding(): // the source has no stream
		out.Head, out.HeadTime, out.Link, out.LagSeconds = nil, nil, nil, nil
	case out.Delays.GetFirstCopy() != "": // no write is safe
		out.LagSeconds = nil
	case g.State == catalog.StateProtected && g.Committed.LSN < g.Baseline: // compared with a seed; the first point is on its way
		out.State = catalog.StateResyncing.String()
	}
}
