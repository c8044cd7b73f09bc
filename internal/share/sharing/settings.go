package sharing

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/share/agent"
)

const (
	defaultPort   = 3260
	maxInitiators = 64
	// Windows accepts no other lengths of a CHAP secret.
	minSecret, maxSecret = 12, 16

	opShare   = "share disk"
	opUnshare = "stop sharing disk"
)

// settings are what is stored about the share of one disk.
type settings struct {
	Disk         redoubt.DiskID `json:"disk"` // not the name, which a later disk may get
	Name         string         `json:"name"`
	Test         bool           `json:"test,omitempty"`
	Initiators   []string       `json:"initiators"`
	Secret       []byte         `json:"secret,omitempty"` // sealed at a site; empty without CHAP
	WriteThrough bool           `json:"write_through,omitempty"`
	// Portals are the addresses to listen on, by node. The key "" stands for all other nodes, or for the host.
	Portals map[string]netip.AddrPort `json:"portals,omitempty"`
	// Advertised says that a computer without a portal listens only on the address that it advertises.
	// Without it, as in the shares of earlier versions, it listens on all addresses.
	Advertised bool `json:"advertised,omitempty"`
	// Revision is when the settings were stored, in Unix nanoseconds. It shows which ones a portal has applied.
	Revision int64 `json:"revision"`

	// On a host, PowerCuts is its count of power cuts when the settings were stored, and Renewals is
	// the result of renewals at that time.
	PowerCuts int `json:"power_cuts,omitempty"`
	Renewals  int `json:"renewals,omitempty"`
}

// renewals returns how many of the host's power cuts may have lost writes that the share had acknowledged.
// Each gives it a new identity, because an initiator that kept running would not notice the loss.
func (s *settings) renewals(powerCuts int) int {
	switch {
	case s == nil:
		return 0
	case s.WriteThrough:
		return s.Renewals
	}
	return s.Renewals + powerCuts - s.PowerCuts
}

// generation returns what identity needs for the share of an NBD export on a host.
func (s *settings) generation(export string, powerCuts int) string {
	if n := s.renewals(powerCuts); n != 0 {
		return fmt.Sprintf("%s renewal %d", export, n)
	}
	return export
}

func invalid(hint, format string, v ...any) error {
	return &redoubt.Error{Op: opShare, Err: fmt.Errorf(format+": %w", append(v, redoubt.ErrInvalid)...), Hint: hint}
}

// parse checks a request, and returns its settings without the secret.
func parse(r *adminv1.ShareDiskRequest, d redoubt.Disk) (*settings, error) {
	s := &settings{Disk: d.ID, Name: d.Name, Test: r.GetTest(), WriteThrough: r.GetWriteThrough(), Portals: map[string]netip.AddrPort{}, Revision: time.Now().UnixNano()}
	for _, name := range r.GetInitiators() {
		name = strings.ToLower(name)
		if err := agent.ValidInitiator(name); err != nil {
			return nil, err
		}
		s.Initiators = append(s.Initiators, name)
	}
	s.Initiators = slices.Compact(slices.Sorted(slices.Values(s.Initiators)))
	if n := len(s.Initiators); n == 0 || n > maxInitiators {
		return nil, invalid("name each computer that may log in with --initiator", "a share needs 1 to %d initiators", maxInitiators)
	}
	switch secret := r.GetSecret(); {
	case secret == "":
	case r.GetNoChap():
		return nil, invalid("give either --secret-file or --no-chap", "a share without CHAP has no secret")
	case len(secret) < minSecret || len(secret) > maxSecret || agent.Secret(secret).Valid() != nil:
		return nil, invalid("give another; without --secret-file, a share keeps its secret, and a new share gets a random one", "a CHAP secret must have %d to %d ASCII characters without spaces, and must not start with NULL", minSecret, maxSecret)
	}
	for _, text := range r.GetPortals() {
		node, address, named := strings.Cut(text, "=")
		if !named {
			node, address = "", text
		}
		portal, err := netip.ParseAddrPort(address)
		if err != nil {
			ip, _ := netip.ParseAddr(address)
			portal = netip.AddrPortFrom(ip, defaultPort)
		}
		if _, twice := s.Portals[node]; twice || !portal.IsValid() || portal.Port() == 0 || portal.Addr().Zone() != "" {
			return nil, invalid("give each computer at most one portal, such as 192.0.2.1 or 192.0.2.1:3260", "cannot use the portal %.100q", text)
		}
		s.Portals[node] = portal
	}
	return s, nil
}

// chooseSecret returns the secret that a request leads to, and whether it was generated.
func chooseSecret(r *adminv1.ShareDiskRequest, present string) (secret string, generated bool) {
	if r.GetNoChap() {
		return "", false
	}
	secret = cmp.Or(r.GetSecret(), present)
	for agent.Secret(secret).Valid() != nil {
		secret, generated = rand.Text()[:maxSecret], true // 80 bits
	}
	return secret, generated
}

// sameAs compares everything but the secret, whose sealed form is never the same twice.
func (s *settings) sameAs(old *settings) bool {
	return old != nil && slices.Equal(s.Initiators, old.Initiators) && s.WriteThrough == old.WriteThrough && maps.Equal(s.Portals, old.Portals)
}

// checkInitiators refuses a second initiator unless the group's disks may have several writers. All
// initiators reach the disk through one NBD device, so the NBD server cannot tell them apart. Those
// of the old settings, which may be nil, stay admitted.
func (s *settings) checkInitiators(old *settings, group redoubt.GroupID, shared bool) error {
	isNew := func(name string) bool { return old == nil || !slices.Contains(old.Initiators, name) }
	if shared || len(s.Initiators) == 1 || !slices.ContainsFunc(s.Initiators, isNew) {
		return nil
	}
	return &redoubt.Error{Op: opShare, Object: s.Name, Err: fmt.Errorf("two initiators that mount the disk would corrupt its file system: %w", redoubt.ErrState),
		Hint: "name one initiator, and repeat the command to change it. If the initiators coordinate their writes, as a cluster does, first run `redoubt group set " + string(group) + " nbd.shared=true` on the host"}
}

// warnings names what the settings take away from the old ones, which may be nil.
func (s *settings) warnings(old *settings) (out []string) {
	if old == nil {
		return out
	}
	var gone []string
	for _, name := range old.Initiators {
		if !slices.Contains(s.Initiators, name) {
			gone = append(gone, "--initiator "+name)
		}
	}
	for _, node := range slices.Sorted(maps.Keys(old.Portals)) {
		if portal := old.Portals[node]; portal != s.Portals[node] {
			gone = append(gone, "--portal "+strings.TrimPrefix(node+"="+portal.String(), "="))
		}
	}
	if old.WriteThrough && !s.WriteThrough {
		gone = append(gone, "--write-through")
	}
	if len(gone) > 0 {
		out = append(out, "each run replaces all settings of the share, and these no longer apply: "+strings.Join(gone, " "))
	}
	return out
}

// portal returns where a computer listens, and the address that initiators are given. advertise is
// the HOST:PORT at which other daemons reach that computer.
func (s *settings) portal(node, advertise string) (listen netip.AddrPort, address string) {
	host, _, _ := net.SplitHostPort(advertise)
	all := netip.IPv4Unspecified()
	if strings.Contains(host, ":") {
		all = netip.IPv6Unspecified()
	}
	byDefault := all
	// A name is not resolved: that could hold up a failover, and often gives a loopback address.
	if ip, err := netip.ParseAddr(host); err == nil && s.Advertised && ip.Zone() == "" {
		byDefault = ip
	}
	listen = cmp.Or(s.Portals[node], s.Portals[""], netip.AddrPortFrom(byDefault, defaultPort))
	if !listen.Addr().IsUnspecified() {
		return listen, listen.String()
	}
	return listen, net.JoinHostPort(cmp.Or(host, node), strconv.Itoa(int(listen.Port())))
}

// chooseDefaultPortal sets Advertised. old, which may be nil, keeps its default, on which its initiators
// may depend. portTaken says that another target has the default port on all addresses, so that no
// target can have it on only one.
func (s *settings) chooseDefaultPortal(old *settings, portTaken bool) {
	if old != nil && !old.Portals[""].IsValid() {
		s.Advertised = old.Advertised
		return
	}
	s.Advertised = !portTaken
}

// takesDefaultPort reports whether a computer listens on the default port of all its addresses.
func (s *settings) takesDefaultPort(node, advertise string) bool {
	listen, _ := s.portal(node, advertise)
	return listen.Port() == defaultPort && listen.Addr().IsUnspecified()
}

// exposure warns if a computer listens on all its addresses although no portal has asked for that.
func (s *settings) exposure(node, advertise string) []string {
	if chosen := cmp.Or(s.Portals[node], s.Portals[""]); chosen.IsValid() || !s.takesDefaultPort(node, advertise) {
		return nil
	}
	return []string{"the share listens on all addresses of " + node + "; to limit that, give it a --portal, and also any other share on that port"}
}

// settingsList has the shares of one group.
type settingsList []*settings

func (l settingsList) find(disk redoubt.DiskID, test bool) *settings {
	for _, s := range l {
		if s.Disk == disk && s.Test == test {
			return s
		}
	}
	return nil
}

// named returns the newest settings for a disk of this name, which may have left its group.
func (l settingsList) named(name string, test bool) *settings {
	for _, s := range slices.Backward(l) {
		if s.Name == name && s.Test == test {
			return s
		}
	}
	return nil
}

// replace returns a copy of the list with next in the place of old. Either may be nil.
func (l settingsList) replace(old, next *settings) settingsList {
	key := cmp.Or(old, next)
	l = slices.DeleteFunc(slices.Clone(l), func(s *settings) bool { return s.Disk == key.Disk && s.Test == key.Test })
	if next != nil {
		l = append(l, next)
	}
	slices.SortStableFunc(l, func(a, b *settings) int { return cmp.Compare(a.Disk, b.Disk) })
	return l
}

// identity returns the target's name and the serial number for one generation of a disk. Initiators
// store both, so the result for the same arguments must never change.
func identity(group redoubt.GroupID, uuid, disk, generation string) (target, serial string) {
	sum := sha256.Sum256(fmt.Appendf(nil, "redoubt share 1\x00%s\x00%s\x00%s", uuid, disk, generation))
	serial = hex.EncodeToString(sum[:16])
	readable := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '.' {
			return r
		}
		return '-'
	}, strings.ToLower(fmt.Sprintf("%.40s.%.40s", group, disk)))
	return agent.TargetPrefix + readable + "." + serial[:16], serial
}
