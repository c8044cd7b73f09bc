package sitesettings

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// A Version is what a site's settings were from some time on.
type Version struct {
	Settings
	Written time.Time
}

// List returns the versions in all archives that a recovery key opens, newest first. It warns of damaged ones.
func List(ctx context.Context, b *archive.Bucket, id secret.Identity) (all []Version, warnings []string, _ error) {
	keys, err := archive.Keys(ctx, b, id)
	if err != nil {
		return nil, nil, err
	}
	for _, key := range keys {
		a := archive.New(b, key)
		documents, err := a.Documents(ctx, "") // The names contain the IDs of sites, which are not known yet.
		if err != nil {
			return nil, nil, err
		}
		for _, d := range documents {
			var text json.RawMessage
			if err := a.ReadDocument(ctx, d, &text); errors.Is(err, redoubt.ErrCorrupt) {
				warnings = append(warnings, fmt.Sprintf("a document from %s is damaged, and may have held settings: %v", d.Written.UTC().Format(time.RFC3339), err))
			} else if err != nil {
				return nil, nil, err
			}
			v := Version{Written: d.Written}
			if err := json.Unmarshal(text, &v.Settings); err == nil && v.Format == format {
				all = append(all, v)
			} else if v.Format != 0 {
				warnings = append(warnings, fmt.Sprintf("this version of Redoubt cannot read the settings from %s", d.Written.UTC().Format(time.RFC3339)))
			}
		}
	}
	slices.SortStableFunc(all, func(v, w Version) int { return w.Written.Compare(v.Written) })
	return all, warnings, nil
}

// Choose returns the newest version of a site, or the newest up to a time that is not zero. If no
// site is named, it takes the last one other than own that had configured anything, and own only if
// there is no other. So a rebuilt site does not hide the lost one, and neither does an abandoned attempt at rebuilding.
func Choose(all []Version, site, own string, at time.Time) (Version, error) {
	all = slices.DeleteFunc(slices.Clone(all), func(v Version) bool { return !at.IsZero() && v.Written.After(at) })
	for _, v := range all {
		configured := len(v.Policies)+len(v.Labels)+len(v.Plans)+len(v.Retention)+len(v.Locks)+v.Channels.Count > 0
		if site == "" && v.Site != own && configured {
			site = v.Site
		}
	}
	for _, v := range all {
		if v.Site == site || site == "" && v.Site != own {
			return v, nil
		}
	}
	if site == "" && len(all) > 0 {
		return all[0], nil
	}
	return Version{}, &redoubt.Error{Op: "find archived settings", Err: fmt.Errorf("the archive has no matching version: %w", redoubt.ErrNotFound), Hint: "to see the versions, add --list"}
}
