package sharing

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/share/agent"
)

// An upgrade must not disconnect initiators.
func TestIdentityNeverChanges(t *testing.T) {
	target, serial := identity("Hyper_V", "uuid", "data", "data@epoch-1.1-abcdef")
	if want := "15b2ff9c4e98c0daee7b9b9acc798ea1"; serial != want || target != agent.TargetPrefix+"hyper-v.data."+want[:16] {
		t.Errorf("got %s and %s", target, serial)
	}
}

func TestPowerCutsRenewIdentity(t *testing.T) {
	const export = "data@one"
	cached, through := &settings{PowerCuts: 2}, &settings{PowerCuts: 2, WriteThrough: true}
	if got := cached.generation(export, 2); got != export {
		t.Errorf("without a power cut: %q", got)
	}
	if got := through.generation(export, 3); got != export {
		t.Errorf("with write-through: %q", got)
	}
	renewed := cached.generation(export, 3)
	if renewed == export || renewed == cached.generation(export, 4) {
		t.Errorf("after a power cut: %q", renewed)
	}
	changed := &settings{PowerCuts: 3, Renewals: cached.renewals(3), WriteThrough: true}
	if got := changed.generation(export, 4); got != renewed {
		t.Errorf("after a change to write-through: %q, want %q", got, renewed)
	}
}

func TestPortal(t *testing.T) {
	for _, c := range []struct{ portals, advertise, listen, address string }{
		{"", "t1.example:7600", "0.0.0.0:3260", "t1.example:3260"},
		{"", "[2001:db8::1]:7600", "[::]:3260", "[2001:db8::1]:3260"},
		{"", "", "0.0.0.0:3260", "t1:3260"},
		{"0.0.0.0:3261 t2=192.0.2.2", "192.0.2.1:7600", "0.0.0.0:3261", "192.0.2.1:3261"},
		{"0.0.0.0:3261 t1=2001:db8::2", "192.0.2.1:7600", "[2001:db8::2]:3260", "[2001:db8::2]:3260"},
	} {
		s, err := parse(&adminv1.ShareDiskRequest{Initiators: []string{"iqn.2000-01.example:a"}, Portals: strings.Fields(c.portals)}, redoubt.Disk{})
		if err != nil {
			t.Fatal(err)
		}
		if listen, address := s.portal("t1", c.advertise); listen != netip.MustParseAddrPort(c.listen) || address != c.address {
			t.Errorf("%+v: got %s and %s", c, listen, address)
		}
	}
}

func TestDefaultPortal(t *testing.T) {
	const ip, narrow, wide = "192.0.2.1:7700", "192.0.2.1:3260", "0.0.0.0:3260"
	explicit := map[string]netip.AddrPort{"": netip.MustParseAddrPort("192.0.2.9:3260")}
	for name, c := range map[string]struct {
		old             *settings
		taken           bool
		advertise, want string
	}{
		"new":                         {nil, false, ip, narrow},
		"IPv6":                        {nil, false, "[2001:db8::1]:7700", "[2001:db8::1]:3260"},
		"repeated":                    {&settings{Advertised: true}, true, ip, narrow},
		"without its earlier portal":  {&settings{Portals: explicit}, false, ip, narrow},
		"of an earlier version":       {&settings{}, false, ip, wide},
		"beside one on all addresses": {nil, true, ip, wide},
		"a name is advertised":        {nil, false, "t1.example:7700", wide},
	} {
		s := &settings{}
		s.chooseDefaultPortal(c.old, c.taken)
		listen, _ := s.portal("t1", c.advertise)
		if warned := len(s.exposure("t1", c.advertise)) > 0; listen.String() != c.want || warned != (c.want == wide) {
			t.Errorf("%s: listens on %s, warned: %v", name, listen, warned)
		}
	}
}

// The agent accepts whatever a request that was accepted leads to.
func FuzzRequest(f *testing.F) {
	f.Add("g", "a", "IQN.1991-05.com.microsoft:a", "", "192.0.2.1")
	f.Add("G_1", "disk-ä", "eui.0123456789abcdef", "twelve-chars", "[::1]:1")
	f.Add("g", "a", "iqn.1991-05.a", "NULL-and-more", "t1=fe80::1%eth0")
	f.Fuzz(func(t *testing.T, group, disk, initiator, secret, portal string) {
		r := &adminv1.ShareDiskRequest{Initiators: []string{initiator, initiator}, Secret: secret, Portals: []string{portal}}
		s, err := parse(r, redoubt.Disk{Name: disk})
		if err != nil {
			return
		}
		secret, _ = chooseSecret(r, "")
		s.Secret = []byte(secret)
		target, serial := identity(redoubt.GroupID(group), "uuid", disk, "a@1")
		if err := (Options{Name: "t1"}).newLUN(exportKey{}, s, secret, "/socket", "a@1", 512, target, serial).share.Valid(); err != nil || len(secret) > maxSecret {
			t.Errorf("the secret has %d characters: %v", len(secret), err)
		}
	})
}
