package sitesettings

import (
	"context"
	"encoding/json"
	"errors"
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
	client *admin.Client
	caller *admin.Peer // nil if the node is too old to say
}

// ReadSite asks a node for its site's settings.
func ReadSite(ctx context.Context, c *admin.Client) (*Site, error) {
	r, err := c.GetSiteSettings(ctx, &adminv1.GetSiteSettingsRequest{})
	if errors.Is(err, redoubt.ErrVersion) {
		return nil, &redoubt.Error{Op: "read the site's settings", Err: redoubt.NewRemoteError("redoubtd has an older version, which lacks this call", redoubt.ErrVersion), Hint: "upgrade the node, and restart redoubtd"}
	} else if err != nil {
		return nil, err
	}
	s := &Site{client: c, caller: &admin.Peer{Role: pki.Role(r.CallerRole), Local: r.CallerRole == ""}}
	if json.Unmarshal(r.Settings, &s.Settings) != nil || s.Format != format || s.Archive == nil {
		return nil, &redoubt.Error{Op: "read the site's settings", Err: fmt.Errorf("the node's answer has an unknown format: %w", redoubt.ErrState), Hint: "use the same version of Redoubt as the node"}
	}
	s.OpenChannels = r.Channels
	return s, nil
}

// ReadOlderSite stands in for ReadSite at a node that lacks its call. It reads only the settings that
// need more rights or an approval even if they stay the same. All others count as different.
func ReadOlderSite(ctx context.Context, c *admin.Client) *Site {
	s := &Site{client: c, Settings: Settings{Archive: &Archive{}}}
	if l, err := c.GetLockSettings(ctx, &adminv1.GetLockSettingsRequest{}); err == nil {
		s.LockMax, s.LockGrace, s.LockInterval = new(l.Max.AsDuration()), new(l.Grace.AsDuration()), new(l.Interval.AsDuration())
	}
	if a, err := c.ListAlerts(ctx, &adminv1.ListAlertsRequest{}); err == nil {
		s.AlertHold, s.AlertRepeat = new(a.Hold.AsDuration()), new(a.Repeat.AsDuration())
	}
	return s
}

// MayChange returns an error unless the caller is an operator, or on a node.
func (s *Site) MayChange() error {
	if s.caller == nil {
		return nil
	}
	return admin.Authorise(*s.caller, adminv1connect.AdminServiceCheckSettingProcedure, false)
}

// canCheck reports whether the node answers the caller's CheckSetting.
func (s *Site) canCheck() bool { return s.caller != nil && s.MayChange() == nil }
