package alert

import (
	"crypto/subtle"
	"slices"

	"google.golang.org/protobuf/proto"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// Hidden replaces a secret in the result of Redact.
const Hidden = "(secret)"

// Redact checks a request, and returns it with all defaults filled in and the secrets hidden. Requests
// for the same channel have equal results. A signing key is shown as set only if receivers can use it.
func Redact(r *adminv1.PutAlertChannelRequest) (*adminv1.PutAlertChannelRequest, error) {
	c, err := newChannel(r)
	return c.redacted(), err
}

func (c *channel) redacted() *adminv1.PutAlertChannelRequest {
	r := c.request()
	secrets := []*string{&r.Url, &r.HeartbeatUrl, &r.Password}
	if c.Kind != kindEmail { // The user of a URL may be a token.
		secrets = append(secrets, &r.User)
	}
	for _, s := range secrets {
		if *s != "" {
			*s = Hidden
		}
	}
	if r.Key = ""; c.Format == formatJSON {
		r.Key = Hidden
	}
	return r
}

// ExportRedacted returns the site's channels as Redact does.
func ExportRedacted(cat *catalog.Catalog) (channels []*adminv1.PutAlertChannelRequest, _ error) {
	s, err := loadSettings(cat)
	for _, c := range slices.DeleteFunc(s.Channels, channel.isPredecessor) {
		channels = append(channels, c.redacted())
	}
	return channels, err
}

// SecretsDiffer reports whether a request would change the secrets of a channel, and nothing else.
func SecretsDiffer(cat *catalog.Catalog, keys Keys, r *adminv1.PutAlertChannelRequest) (bool, error) {
	want, err := newChannel(r)
	if err != nil {
		return false, err
	}
	s, err := loadSettings(cat)
	i := s.find(want.Name)
	if err != nil || i < 0 || !proto.Equal(want.redacted(), s.Channels[i].redacted()) {
		return false, err
	}
	has, err := s.Channels[i].open(keys)
	if err != nil {
		return false, err
	}
	if want.Key == nil {
		want.Key = has.Key
	}
	secrets := func(c channel) []byte { // Only the key can contain a line break.
		return slices.Concat([]byte(c.URL+"\n"+c.User+"\n"+c.Password+"\n"), c.Key)
	}
	return subtle.ConstantTimeCompare(secrets(want), secrets(has)) == 0, nil
}
