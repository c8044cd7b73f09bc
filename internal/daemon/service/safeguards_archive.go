package service

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
)

// This file delays the removal of the archive, and the changes that come to the same thing.

const (
	archiveKey       = "archive"
	sealedSetupLabel = "request SetArchive"
)

// archivedGroups returns the groups that have a schedule or archived points, and whether the archive
// still works for one of them. An archive that fails for all can be replaced without the delay.
func (t *Target) archivedGroups() (names []string, works bool, _ error) {
	status, err := t.Archiver.Status("")
	if err != nil || status.Archive == nil {
		return nil, false, err
	}
	var scheduled, failing int
	for _, g := range status.Groups {
		names = append(names, g.Group)
		if g.Schedule != "" {
			scheduled++
			if g.Failing {
				failing++
			}
		}
	}
	failsForAll := scheduled > 0 && failing == scheduled
	return names, len(names) > 0 && !failsForAll, nil
}

func guardRemoveArchive(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	_, works, err := c.site.archivedGroups()
	if err != nil {
		return nil, err
	}
	r := requests.Request{Key: archiveKey, Summary: "stop archiving recovery points"}
	return c.change(ctx, r, works, connect.NewResponse(&adminv1.RemoveArchiveResponse{Url: c.site.Archiver.Archive().GetUrl()}))
}

// guardSetArchive stores a change that has to wait for the delay with its secrets sealed, so that no
// one has to come back after a week.
func guardSetArchive(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	q := c.request.(*adminv1.SetArchiveRequest)
	r := requests.Request{Key: archiveKey, Summary: "change the settings of the archive"}
	if archive.IsFolder(q.GetUrl()) {
		r.Summary = fmt.Sprintf("archive recovery points to the folder %q, where nothing is locked", q.GetUrl())
	} else if u, err := url.Parse(q.GetUrl()); err == nil && u.Host != "" {
		r.Summary = fmt.Sprintf("archive recovery points to %s://%s%s", u.Scheme, u.Host, u.EscapedPath()) // without a password
	}
	_, works, err := c.site.archivedGroups()
	if err != nil {
		return nil, err
	}
	delay, err := c.site.weakeningDelay()
	if err != nil {
		return nil, err
	}
	losses := c.site.Archiver.Losses(q)
	if len(losses) == 0 || !works || delay == 0 {
		r.Repeat = true
		return c.change(ctx, r, false, nil)
	}
	// A mistake must show now, and not after the delay. No server is contacted without approval, though.
	if _, err := c.site.Archiver.Check(ctx, q); err != nil {
		return nil, err
	}
	if len(c.rules.Approvers) == 0 {
		if err := c.site.Archiver.Probe(ctx, q); err != nil {
			return nil, err
		}
	}
	body, err := proto.Marshal(q)
	if err == nil {
		r.Sealed, err = c.site.Keys.Seal(body, sealedSetupLabel)
	}
	if err != nil {
		return nil, err
	}
	c.storable = true
	r.Summary += " (" + strings.Join(losses, "; ") + ")"
	return c.change(ctx, r, true, connect.NewResponse(&adminv1.SetArchiveResponse{Archive: c.site.Archiver.Archive()}))
}

// publicBody encodes a sealed call without its secrets. Only SetArchive is sealed, after its URL has been checked.
func publicBody(message proto.Message) []byte {
	q := proto.CloneOf(message.(*adminv1.SetArchiveRequest))
	q.AccessKey, q.SecretKey, q.SessionToken, q.ArchiveKey, q.OtherArchiveKeys = "", "", "", nil, nil
	body, _ := proto.Marshal(q) // The whole message has been encoded before.
	return body
}

func setSealedArchive(s *Service, ctx context.Context, r *requests.Request) error {
	body, err := s.router.target.Keys.Open(r.Sealed, sealedSetupLabel)
	if err != nil {
		return fmt.Errorf("cannot decrypt the archive's new settings: %w", err)
	}
	q := &adminv1.SetArchiveRequest{}
	if err := proto.Unmarshal(body, q); err != nil {
		return err
	}
	_, err = s.SetArchive(ctx, q)
	return err
}
