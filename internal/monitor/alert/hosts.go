package alert

import (
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// A protected host alerts by itself when the secondary site is dead, and needs a channel's secrets
// for that. A host may be broken into, so by default all hosts share one channel, and only one that
// allows no more than posting messages.

// suitsHosts reports whether the channel may be the one that hosts get by default.
func (c *channel) suitsHosts() bool {
	return c.Password == "" && c.Kind != kindCommand && c.Kind != kindHeartbeat
}

// setHosts sets which protected hosts get a copy. For the default, it sets the most that the site could choose.
func (c *channel) setHosts(hosts string) error {
	if hosts == "" {
		hosts, c.AutomaticHosts = noHosts, !c.isHeartbeat()
		if c.suitsHosts() {
			hosts = allHosts
		}
	}
	names := strings.Split(hosts, ",")
	for i := range names {
		names[i] = strings.TrimSpace(names[i])
		if err := redoubt.ValidName("host", names[i]); err != nil {
			return err
		}
	}
	c.Hosts = strings.Join(names, ",")
	return nil
}

// chooseHosts decides whether hosts get a new or changed channel that leaves this to the site. They
// keep a channel that they have, so that no other channel can take it from them.
func (s *settings) chooseHosts(ch *channel) {
	i := s.find(ch.Name)
	if hostsHaveIt := i >= 0 && s.Channels[i].Hosts == allHosts; ch.AutomaticHosts && !hostsHaveIt && s.hostsHaveOther(ch.Name) {
		ch.Hosts = noHosts
	}
}

// hostsHaveOther reports whether some hosts have a lasting channel besides the named one.
func (s *settings) hostsHaveOther(name string) bool {
	return slices.ContainsFunc(s.Channels, func(c channel) bool { return c.Name != name && c.Hosts != noHosts && !c.isPredecessor() })
}

// assignHosts gives the hosts a suitable channel if they have none left.
func (s *settings) assignHosts() {
	i := slices.IndexFunc(s.Channels, func(c channel) bool { return c.AutomaticHosts && c.suitsHosts() })
	if i >= 0 && !s.hostsHaveOther("") {
		s.Channels[i].Hosts = allHosts
	}
}

func (c *channel) sharedWith(host string) bool {
	return c.Hosts == allHosts || c.Hosts != noHosts && slices.Contains(strings.Split(c.Hosts, ","), host)
}

// sharedWithAll reports whether each host that a value of Hosts selects already gets a copy of the channel.
func (c *channel) sharedWithAll(hosts string) bool {
	if hosts == allHosts || hosts == noHosts {
		return hosts == noHosts || c.Hosts == allHosts
	}
	return !slices.ContainsFunc(strings.Split(hosts, ","), func(host string) bool { return !c.sharedWith(host) })
}
