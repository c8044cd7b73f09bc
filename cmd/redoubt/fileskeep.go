package main

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/filerestore"
)

// liveFiles returns the request that keeps what a plan destroys on the group's volumes, or nil if
// there is nothing to keep.
func (g *fileCopy) liveFiles(p *filerestore.Plan) *adminv1.KeepLiveFilesRequest {
	if !g.restoring {
		return nil
	}
	n := g.host.Destroyed(p)
	if n == 0 {
		return nil
	}
	return &adminv1.KeepLiveFilesRequest{Group: g.group, Path: []byte(g.to), Count: uint64(n)}
}

// keepLiveFiles has the daemon make the files that a plan destroys a recovery point, and notes that in g.previous.
func (g *fileCopy) keepLiveFiles(ctx context.Context, p *filerestore.Plan) error {
	request := g.liveFiles(p)
	if request == nil {
		return nil
	}
	return g.withConsent(ctx, request, func(ctx context.Context) error {
		ctx, w := g.waitFor(ctx, "a recovery point of the present files", g.group)
		var r *adminv1.KeepLiveFilesResponse
		err := g.host.Flush()
		if err == nil {
			r, err = query(ctx, g.app, 0, (*admin.Client).KeepLiveFiles, request)
		}
		switch w.end(); {
		case err != nil:
			return err
		case r.WhyNot == "":
			g.previous = position(r.Position)
			g.previousBookmark = r.Bookmark
		case r.Bookmark != "":
			g.warn([]string{fmt.Sprintf("the replaced files are not in a recovery point yet, because %s; bookmark %s has them if it is replicated later", r.WhyNot, r.Bookmark)})
		default:
			g.warn([]string{"the replaced files may be in no recovery point, because " + r.WhyNot})
		}
		return nil
	})
}

// previewLiveFiles returns the consequences of keepLiveFiles.
func (g *fileCopy) previewLiveFiles(ctx context.Context, p *filerestore.Plan) ([]*adminv1.Consequence, error) {
	request := g.liveFiles(p)
	if request == nil {
		return nil, nil
	}
	r, err := g.previewCall(ctx, request)
	return r.GetConsequences(), err
}
