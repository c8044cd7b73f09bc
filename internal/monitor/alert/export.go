package alert

import (
	"cmp"
	"encoding/base64"
	"slices"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// Export returns the requests that would set up the site's channels again. They contain secrets. It
// leaves out the channels that have been replaced, and only wait for their removal.
func Export(cat *catalog.Catalog, keys Keys) (channels []*adminv1.PutAlertChannelRequest, _ error) {
	s, err := loadSettings(cat)
	if err := cmp.Or(err, s.open(keys)); err != nil {
		return nil, err
	}
	for _, c := range slices.DeleteFunc(s.Channels, channel.isPredecessor) {
		channels = append(channels, c.request())
	}
	return channels, nil
}

// Timing returns the site's hold time and the time between reminders.
func Timing(cat *catalog.Catalog) (hold, repeat time.Duration, _ error) {
	s, err := loadSettings(cat)
	return s.Hold, s.Repeat, err
}

func (c *channel) request() *adminv1.PutAlertChannelRequest {
	r := &adminv1.PutAlertChannelRequest{Name: c.Name, Level: c.Level, Reports: &c.Reports, Hosts: c.Hosts,
		Recipients: c.Recipients, Smtp: c.SMTP, Sender: c.Sender, Tls: c.TLS, Url: c.URL, Format: c.Format,
		Key: base64.StdEncoding.EncodeToString(c.Key), User: c.User, Password: c.Password, Ca: c.CA, Script: c.Script}
	if c.AutomaticHosts {
		r.Hosts = ""
	}
	if c.Kind == kindHeartbeat {
		r.HeartbeatUrl, r.Url, r.Level = c.URL, "", ""
	}
	return r
}

// Describe returns what viewers may know about the channel that a request would set up.
func Describe(r *adminv1.PutAlertChannelRequest) (*adminv1.AlertChannel, error) {
	c, err := newChannel(r)
	if c.AutomaticHosts && c.suitsHosts() { // It depends on the site's other channels.
		c.Hosts = "automatic"
	}
	return c.describe(), err
}
