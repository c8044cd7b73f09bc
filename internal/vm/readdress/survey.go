package readdress

import (
	"net/netip"
	"regexp"
	"slices"
	"sync"
	"time"
)

const (
	// Unit is the systemd unit that runs Machine.Apply.
	Unit = "redoubt-addresses.service"

	searchEvery = time.Hour
)

// unsupportedFiles are those of wicked, dhcpcd, netctl and ConnMan.
const unsupportedFiles = "/etc/sysconfig/network/ifcfg-* /etc/wicked/ifconfig/*.xml /etc/dhcpcd.conf /etc/netctl/* /var/lib/connman/*.config"

var (
	unsupportedAddress = regexp.MustCompile(`(?im)^\s*(?:IPADDR\w*=|static ip6?_address=|Address6?=|IPv[46]\s*=|<local>)(.*)`)
	cloudInitHeader    = regexp.MustCompile(`(?m)^#.*cloud-init`)
	cloudInitOff       = regexp.MustCompile(`(?m)^network:\s*\{?\s*config:\s*["']?disabled`)
)

// Surveyor finds a machine's Facts. It is safe for concurrent use.
type Surveyor struct {
	Machine Machine

	mu         sync.Mutex
	searchedAt time.Time
	sought     []netip.Prefix
	found      []Fixed
	mentions   []Mention
}

// Facts reads the network files. It searches the rest of /etc again only if the addresses have changed,
// or an hour has passed. It leaves out the files that it cannot read.
func (s *Surveyor) Facts(now time.Time) Facts {
	m := s.Machine
	files, _ := m.readNetworkFiles()
	// A masked unit is empty.
	f := Facts{Origin: FromFiles, Unit: m.text("/etc/systemd/system/sysinit.target.wants/"+Unit) != ""}
	for _, file := range files {
		if file.unused {
			continue
		}
		for _, s := range file.settings {
			switch a := s.prefix.Addr(); {
			case s.role == roleOwn && a.IsGlobalUnicast():
				f.Addresses = append(f.Addresses, s.prefix)
			case a.IsUnspecified(), a.IsLoopback():
			case s.role == roleGateway:
				f.Gateways = append(f.Gateways, a)
			case s.role == roleNameServer:
				f.NameServers = append(f.NameServers, a)
			}
		}
		if file.dynamic {
			f.Fixed = append(f.Fixed, Fixed{Kind: Dynamic, Where: file.name})
		}
		if len(file.settings) > 0 && cloudInitHeader.MatchString(file.text) && m.cloudInitConfiguresNetwork() {
			f.Fixed = append(f.Fixed, Fixed{Kind: CloudInit, Where: file.name})
		}
	}
	for _, name := range m.glob(unsupportedFiles) {
		for _, line := range unsupportedAddress.FindAllStringSubmatch(m.text(name), -1) {
			if found := mentioned(line[1]); len(found) > 0 && !backupName.MatchString(name) {
				f.Fixed = append(f.Fixed, Fixed{Unsupported, name, found[0].Addr()})
				files = append(files, networkFile{path: m.path(name)}) // so that the search skips it
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(f.Addresses, s.sought) || now.Sub(s.searchedAt) >= searchEvery {
		s.searchedAt, s.sought = now, f.Addresses
		s.found, s.mentions = m.searchOtherFiles(f.Addresses, files)
	}
	f.Fixed, f.Mentions = append(f.Fixed, s.found...), s.mentions
	return f.Bounded()
}

func (m Machine) cloudInitConfiguresNetwork() bool {
	configuration := m.glob("/etc/cloud/cloud.cfg /etc/cloud/cloud.cfg.d/*.cfg")
	disabled := slices.ContainsFunc(configuration, func(name string) bool { return cloudInitOff.MatchString(m.text(name)) })
	return configuration != nil && !disabled && m.glob("/etc/cloud/cloud-init.disabled") == nil
}

// searchOtherFiles returns the files that contain one of the machine's own addresses, and the other
// addresses in each file. The machine does not know the rules, so the site decides which of them move.
// The files that are most likely to matter come first, because the list may be cut short.
func (m Machine) searchOtherFiles(own []netip.Prefix, network []networkFile) (fixed []Fixed, mentions []Mention) {
	rank := func(p netip.Prefix) int {
		switch {
		case slices.ContainsFunc(own, p.Overlaps):
			return 0
		case p.Addr().IsPrivate():
			return 1
		}
		return 2
	}
	files, listed := m.otherFiles(network)
	searched := m.search(files, func(name string, found []netip.Prefix, whole bool) {
		for _, p := range own {
			if len(fixed) < maxFixed && slices.Contains(found, single(p.Addr())) {
				fixed = append(fixed, Fixed{OtherFile, name, p.Addr()})
				found = slices.DeleteFunc(found, func(other netip.Prefix) bool { return other == single(p.Addr()) })
			}
		}
		if mention := newMention(name, found, rank); len(found) > 0 || !whole {
			mention.Partial = mention.Partial || !whole
			mentions = append(mentions, mention)
		}
	})
	if !listed || !searched {
		fixed = append(fixed, Fixed{Kind: More})
	}
	fileRank := func(m Mention) int {
		if len(m.Addresses) == 0 {
			return 1
		}
		return rank(m.Addresses[0])
	}
	slices.SortStableFunc(mentions, func(a, b Mention) int { return fileRank(a) - fileRank(b) })
	return fixed, mentions
}
