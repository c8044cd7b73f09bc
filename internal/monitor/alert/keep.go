package alert

import (
	"slices"

	"google.golang.org/protobuf/proto"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// The values of PutAlertChannelRequest.Keep.
const (
	keepURL      = "url"
	keepPassword = "password"
	keepCA       = "ca"
)

// stored lists what an edit of the channel can keep.
func (c *channel) stored() []string {
	has := map[string]bool{keepURL: c.URL != "", keepPassword: c.Password != "", keepCA: c.CA != ""}
	return slices.DeleteFunc([]string{keepURL, keepPassword, keepCA}, func(what string) bool { return !has[what] })
}

// withKept returns the request with the values that it keeps filled in. Whoever may edit a channel
// may not read its secrets, so it refuses every edit that would send a kept secret somewhere new.
func withKept(cat *catalog.Catalog, keys Keys, r *adminv1.PutAlertChannelRequest) (*adminv1.PutAlertChannelRequest, error) {
	if len(r.GetKeep()) == 0 {
		return r, nil
	}
	s, err := loadSettings(cat)
	if err != nil {
		return nil, err
	}
	i := s.find(r.GetName())
	if i < 0 {
		return nil, noChannel(r.GetName())
	}
	old, err := s.Channels[i].open(keys)
	if err != nil {
		return nil, err
	}
	full := proto.CloneOf(r)
	full.Keep = nil
	for _, what := range r.GetKeep() {
		given := map[string]string{keepURL: r.GetUrl() + r.GetHeartbeatUrl(), keepPassword: r.GetPassword(), keepCA: r.GetCa()}[what]
		switch {
		case !slices.Contains(old.stored(), what):
			return nil, invalid("a channel can keep its url, password and ca", "the channel has no %q to keep", clip(what, 40))
		case given != "":
			return nil, invalid("leave out one of them", "the request both keeps and replaces the %s", what)
		case what == keepCA:
			full.Ca = old.CA
		case what == keepPassword:
			full.Password = old.Password
			if full.User == "" {
				full.User = old.User
			}
		case old.Kind == kindHeartbeat:
			full.HeartbeatUrl = old.URL
		default:
			full.Url = old.URL
		}
	}
	next, err := newChannel(full)
	if err != nil {
		return nil, err
	}
	keepsURL, keepsPassword := slices.Contains(r.GetKeep(), keepURL), slices.Contains(r.GetKeep(), keepPassword)
	sameChoiceOfHosts := old.AutomaticHosts && next.AutomaticHosts && old.suitsHosts()
	for _, change := range []struct {
		what    string
		changes bool
	}{
		{"URL", next.URL != "" && !keepsURL}, // An equal URL is refused too, or the answer would confirm a guess.
		{"mail server", next.SMTP != old.SMTP},
		{"encryption", next.TLS != old.TLS},
		{"CA", next.CA != old.CA},
		{"user", keepsPassword && next.User != old.User},
		{"list of hosts that get a copy", !sameChoiceOfHosts && !old.sharedWithAll(next.Hosts)},
	} {
		if change.changes && (keepsURL || keepsPassword) {
			return nil, invalid("enter the channel's secrets again", "a stored secret cannot be kept when the %s changes", change.what)
		}
	}
	return full, nil
}
