package filerestore

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
)

// NewestPoint returns the recovery point of the newest version of /VOLUME/PATH.
func NewestPoint(ctx context.Context, c *admin.Client, group, name string, silence time.Duration, progress func(string)) (point string, warnings []string, err error) {
	r, err := c.FileVersions(ctx, &adminv1.ListFileVersionsRequest{Group: group, Path: []byte(name), Newest: true}, silence, progress)
	for i, v := range r.GetVersions() {
		switch {
		case v.Entry == nil:
		case v.Entry.Problem != "":
			point = cmp.Or(point, v.Point) // if there is no other, reading it reports the problem
			warnings = append(warnings, fmt.Sprintf("the path cannot be read at recovery point %s: %s", v.Point, v.Entry.Problem))
		case v.Unsettled && i > 0 && i < len(r.Versions)-1 && r.Versions[i-1].GetEntry().GetKind() == "file":
			point, warnings = v.Point, []string{"the file changed just before it was deleted; to get the version before that, use --at " + r.Versions[i-1].Point}
		default:
			point, warnings = v.Point, nil
		}
	}
	return point, append(warnings, r.GetWarnings()...), err
}

// OfferPrevious returns a warning that names the previous version of /VOLUME/PATH, if its newest version
// is still the current file. That is so when a file was overwritten. p may be nil if the volume is not mounted.
func OfferPrevious(ctx context.Context, c *admin.Client, group, name string, p *Place) []string {
	var current os.FileInfo
	if p != nil {
		if current, _ = os.Lstat(p.Original); current == nil || !current.Mode().IsRegular() {
			return nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, adviceLimit)
	defer cancel()
	r, _ := c.FileVersions(ctx, &adminv1.ListFileVersionsRequest{Group: group, Path: []byte(name), Newest: true, Previous: true}, 0, func(string) {})
	if ctx.Err() != nil && current != nil {
		return []string{"there was no time to look for a previous version; if the file was overwritten, run: redoubt files versions " + group + " " + shell.Word(p.Original)}
	}
	if len(r.GetVersions()) != 2 || r.Versions[0].GetEntry().GetKind() != "file" || r.Versions[1].GetEntry().GetKind() != "file" {
		return nil
	}
	previous, newest := r.Versions[0], r.Versions[1].Entry
	if current != nil && (uint64(current.Size()) != newest.Size || !current.ModTime().Equal(newest.Modified.AsTime())) {
		return nil
	}
	if p != nil {
		name = p.Original
	}
	modified := previous.Entry.Modified.AsTime().Format(time.RFC3339)
	if previous.Unsettled {
		modified += ", possibly half written"
	}
	return []string{fmt.Sprintf("this restores the file's current version; to get the previous one (%s, modified %s), run: redoubt files restore %s %s --at %s",
		admin.FormatSize(previous.Entry.Size), modified, group, shell.Word(name), previous.Point)}
}
