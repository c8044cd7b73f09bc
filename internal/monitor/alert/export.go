package alert

import (
	"encoding/base64"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// Export returns the site's timing, and the requests that would set up its channels again. They contain secrets.
func Export(cat *catalog.Catalog) (channels []*adminv1.PutAlertChannelRequest, hold, repeat time.Duration, _ error) {
	s, err := loadSettings(cat)
	for _, c := range s.Channels {
		channels = append(channels, c.request())
	}
	return channels, s.Hold, s.Repeat, err
}

func (c *channel) request() *adminv1.PutAlertChannelRequest {
	r := &adminv1.PutAlertChannelRequest{Name: c.Name, Level: c.Level, Reports: &c.Reports, Hosts: c.Hosts,
		Recipients: c.Recipients, Smtp: c.SMTP, Sender: c.Sender, Tls: c.TLS, Url: c.URL, Format: c.Format,
		Key: base64.StdEncoding.EncodeToString(c.Key), User: c.User, Password: c.Password, Ca: c.CA, Script: c.Script}
	if c.Kind == kindHeartbeat {
		r.HeartbeatUrl, r.Url, r.Level = c.URL, "", ""
	}
	return r
}

// Describe returns what viewers may know about the channel that a request would set up.
func Describe(r *adminv1.PutAlertChannelRequest) (*adminv1.AlertChannel, error) {
	c, err := newChannel(r)
	return c.describe(), err
}
