package alert

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
)

// sealingCommandSet is that of the first release that opens sealed channels. An older leader would
// send messages to the placeholders, so nothing is sealed while the site may have one.
const sealingCommandSet = 10

// Keys seal the secrets of channels in the catalog. *keyring.Ring is one.
type Keys interface {
	Seal(message []byte, label string) ([]byte, error)
	Open(sealed []byte, label string) ([]byte, error)
}

// secrets is the content of channel.Sealed.
type secrets struct {
	URL      string `json:"url,omitempty"`
	Key      []byte `json:"key,omitempty"`
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
}

// origin returns the part of the URL that is no secret, or "" if the channel has no URL.
func (c *channel) origin() string {
	u, err := url.Parse(c.URL)
	if err != nil || c.URL == "" {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

// label binds sealed secrets to their server, so that they cannot be sent to another one.
func (c *channel) label() string {
	return fmt.Sprintf("alert channel %q %q %q", c.Kind, c.SMTP, c.origin())
}

func (c channel) hasClearSecrets() bool { return c.Sealed == nil && c.URL+c.Password != "" }

// seal returns the channel as the catalog stores it. Placeholders show which secrets it has, so only
// sending and comparing need the keys. The secrets stay in clear if the site cannot seal them yet.
func (c channel) seal(cat *catalog.Catalog, keys Keys) (channel, error) {
	if !c.hasClearSecrets() || keys == nil || !cluster.AllHave(cat, sealingCommandSet) {
		return c, nil
	}
	plain, _ := json.Marshal(secrets{c.URL, c.Key, c.User, c.Password}) // They have nothing that could fail.
	sealed, err := keys.Seal(plain, c.label())
	if errors.Is(err, keyring.ErrNoRecoveryKey) {
		return c, nil
	} else if err != nil {
		return c, err
	}
	c.Sealed, c.URL, c.Key = sealed, c.origin(), nil
	if c.Password != "" {
		c.Password = Hidden
	}
	if c.User != "" && c.Kind != kindEmail { // The user of a URL may be a token.
		c.User = Hidden
	}
	return c, nil
}

// open reverses seal.
func (c channel) open(keys Keys) (channel, error) {
	if c.Sealed == nil {
		return c, nil
	}
	var plain []byte
	err := redoubt.ErrCorrupt // Only nodes store sealed channels, and they have keys.
	if keys != nil {
		plain, err = keys.Open(c.Sealed, c.label())
	}
	var x secrets
	if err == nil {
		err = json.Unmarshal(plain, &x)
	}
	if err != nil {
		return c, &redoubt.Error{Op: "decrypt the secrets of alert channel", Object: c.Name, Err: err, Hint: "check this node's keys with redoubt key status"}
	}
	c.Sealed, c.URL, c.Key, c.User, c.Password = nil, x.URL, x.Key, x.User, x.Password
	return c, nil
}

// open opens all channels.
func (s *settings) open(keys Keys) (err error) {
	for i, ch := range s.Channels {
		if s.Channels[i], err = ch.open(keys); err != nil {
			return err
		}
	}
	return nil
}

// open returns a channel with its secrets. A node that has lost the site's keys must be able to
// report just that, so it falls back on its watchdog's copy.
func (t *Transport) open(ch channel) (channel, error) {
	opened, err := ch.open(t.Keys)
	if spare := t.spare.Load(); err != nil && spare != nil {
		s, _ := loadSettings(spare) // Unreadable settings have no channels.
		if i := s.find(ch.Name); i >= 0 && s.Channels[i].Revision == ch.Revision && s.Channels[i].label() == ch.label() {
			return s.Channels[i], nil
		}
	}
	return opened, err
}
