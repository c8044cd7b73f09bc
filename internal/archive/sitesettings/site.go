package sitesettings

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// A Site has the settings that are in force at a site. Its OpenChannels are results of alert.Redact.
type Site struct {
	Settings
	client  *admin.Client
	caller  admin.Peer
	pending []*adminv1.PendingSetting
}

// ReadSite asks a node for its site's settings.
func ReadSite(ctx context.Context, c *admin.Client) (*Site, error) {
	r, err := c.GetSiteSettings(ctx, &adminv1.GetSiteSettingsRequest{})
	if err != nil {
		return nil, err
	}
	s := &Site{client: c, caller: admin.Peer{Role: pki.Role(r.CallerRole), Local: r.CallerRole == ""}}
	if json.Unmarshal(r.Settings, &s.Settings) != nil || s.Format != format || s.Archive == nil {
		return nil, &redoubt.Error{Op: "read the site's settings", Err: fmt.Errorf("the node's answer has an unknown format: %w", redoubt.ErrState), Hint: "use the same version of Redoubt as the node"}
	}
	s.OpenChannels, s.pending = r.Channels, r.Pending
	return s, nil
}

// Outdated reports whether the node is too old to report its event forwarding, shares, vCenter and
// what its pending requests ask for.
func (s *Site) Outdated() bool { return s.Forwarding == nil || s.VCenter == nil }

// MayChange returns an error unless the caller is an operator, or on a node.
func (s *Site) MayChange() error {
	return admin.Authorise(s.caller, adminv1connect.AdminServiceCheckSettingProcedure, false)
}

// canCheck reports whether the node answers the caller's CheckSetting.
func (s *Site) canCheck() bool { return s.MayChange() == nil }
