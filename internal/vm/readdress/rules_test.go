package readdress

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func mustParse(t testing.TB, text string) Rules {
	t.Helper()
	mapping := map[string]string{"network.lan": "bridge:br0"}
	for assignment := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(assignment, "=")
		mapping[key] = value
	}
	rules, err := Parse(mapping)
	if err != nil {
		t.Fatal(err)
	}
	return rules
}

func TestInvalidRulesAreRefusedWithAHint(t *testing.T) {
	for assignment := range strings.FieldsSeq(`subnet.10.0.0.0=10.1.0.0 subnet.10.0.0.7/24=10.1.0.0/24 subnet.10.0.0.0/24=10.1.0.1/24
		subnet.10.0.0.0/24=2001:db8::/64 subnet.0.0.0.0/0=10.0.0.0/8 subnet.10.0.0.0/24=224.0.0.0/24 address.10.0.0.7/24=10.1.0.7
		address.10.0.0.7=10.1.0.255/24 address.10.0.0.7=10.1.0.0/24 address.10.0.0.7=127.0.0.1 address.10.0.0.7=::ffff:10.1.0.7 address.10.0.0.7=
		address.10.0.0.07=10.1.0.7 gateway.10.0.0.1=10.1.0.1/24 gateway.fe80::1%eth0=fe80::2 gateway.*=10.1.0.1 dns.*=ns1 dns=10.1.0.53`) {
		key, value, _ := strings.Cut(assignment, "=")
		if _, err := Parse(map[string]string{key: value}); !errors.Is(err, redoubt.ErrInvalid) || redoubt.Hint(err) == "" {
			t.Errorf("%s: %v", assignment, err)
		}
	}
}

func TestSpellingsOfAnAddressAreOneKey(t *testing.T) {
	for key, want := range map[string]string{"address.2001:DB8:0::07": "address.2001:db8::7", "subnet.2001:db8:0:0::/64": "subnet.2001:db8::/64", "network.0::1": "network.0::1"} {
		if got := CanonicalKey(key); got != want {
			t.Errorf("%s is stored as %s", key, got)
		}
	}
	if _, err := Parse(map[string]string{"address.2001:db8::7": "2001:db8::8", "address.2001:DB8::7": "2001:db8::9"}); err == nil {
		t.Error("two rules for one address were accepted")
	}
}

func TestOwnAddresses(t *testing.T) {
	rules := mustParse(t, `subnet.10.0.0.0/16=10.100.0.0/16 subnet.10.0.1.0/24=172.16.4.0/22 subnet.10.0.2.0/24=192.168.0.128/25
		address.10.0.1.8=172.16.5.1 address.10.0.1.9=192.0.2.9/28 address.10.0.1.10=192.0.2.10 subnet.2001:db8:1::/64=fd00:0:0:100::/56`)
	for old, want := range map[string]string{
		"10.0.9.7/16": "10.100.9.7/16", "10.0.9.7/24": "10.100.9.7/24", "10.0.1.7/24": "172.16.4.7/22", "10.0.1.7/32": "172.16.4.7/32",
		"10.0.2.126/24": "192.168.0.254/25", "10.0.2.127/24": "no room", "10.0.2.130/24": "no room", "10.1.0.7/24": "10.1.0.7/24",
		"10.0.1.8/24": "172.16.5.1/22", "10.0.1.9/24": "192.0.2.9/28", "10.0.1.10/24": "192.0.2.10/24", "2001:db8:1::a:7/64": "fd00::100:0:0:a:7/56",
	} {
		p, err := rules.Address(netip.MustParsePrefix(old))
		got := p.String()
		if errors.Is(err, ErrNoRoom) && got == old {
			got = "no room"
		}
		if got != want {
			t.Errorf("%s becomes %s (%v), want %s", old, got, err, want)
		}
	}
}

func TestGatewaysAndNameServers(t *testing.T) {
	const common = "subnet.10.0.0.0/24=10.1.0.0/24 gateway.10.0.0.1=10.1.0.254 dns.10.0.0.53=10.9.9.9 address.10.0.0.54=10.1.0.5 "
	for _, c := range []struct{ more, old, gateway, nameServer string }{
		{"", "10.0.0.1", "10.1.0.254", "10.1.0.1"},
		{"", "10.0.0.53", "10.1.0.53", "10.9.9.9"},
		{"", "10.0.0.54", "10.1.0.5", "10.1.0.5"},
		{"dns.*=10.8.8.8", "10.0.0.53", "10.1.0.53", "10.9.9.9"},
		{"dns.*=10.8.8.8", "192.0.2.53", "192.0.2.53", "10.8.8.8"},
		{"dns.*=10.8.8.8", "127.0.0.53", "127.0.0.53", "127.0.0.53"},
		{"dns.*=10.8.8.8 gateway.fe80::1=fe80::2", "fe80::1", "fe80::2", "fe80::1"},
	} {
		rules, old := mustParse(t, common+c.more), netip.MustParseAddr(c.old)
		gateway, _ := rules.Gateway(old)
		nameServer, _ := rules.NameServer(old)
		if gateway.String() != c.gateway || nameServer.String() != c.nameServer {
			t.Errorf("%+v: got %s and %s", c, gateway, nameServer)
		}
	}
}

// firmware returns an SMBIOS table with a structure without strings, the OEM strings, and the end.
func firmware(oem ...string) string {
	return "\x20\x05\x00\x00\x00\x00\x00" + "\x0b\x05\x01\x00" + string([]byte{byte(len(oem))}) + strings.Join(oem, "\x00") + "\x00\x00\x7f\x04\x02\x00\x00\x00"
}

func TestRulesSurviveTheFirmware(t *testing.T) {
	text := "dns.*=10.1.0.53 subnet.2001:DB8::/64=fd00::/64"
	for i := range 500 {
		text += fmt.Sprintf(" address.10.0.%d.%d=10.1.%[1]d.%d/16", i/200, i%200+1)
	}
	rules := mustParse(t, text)
	oem := rules.OEMStrings()
	got, err := FromOEMStrings(oemStrings([]byte(firmware(append([]string{"io.systemd.credential:a=b"}, oem...)...))))
	if err != nil || len(oem) > 100 || !reflect.DeepEqual(got, rules) {
		t.Errorf("%d strings: %v", len(oem), err)
	}
	for _, damaged := range [][]string{oem[1:], oem[:len(oem)-1], slices.Concat(oem, oem)} {
		if _, err := FromOEMStrings(damaged); !errors.Is(err, redoubt.ErrCorrupt) {
			t.Error("incomplete rules:", err)
		}
	}
	if _, err := FromOEMStrings([]string{OEMPrefix + "2:x"}); !errors.Is(err, redoubt.ErrVersion) {
		t.Error("a later version:", err)
	}
}

func FuzzOEMStrings(f *testing.F) {
	f.Add([]byte(firmware(mustParse(f, testRules).OEMStrings()...)), "subnet.10.0.0.0/8", "11.0.0.0/9")
	f.Add([]byte{11, 0, 0, 0}, "dns.*", "fe80::1")
	f.Fuzz(func(t *testing.T, table []byte, key, value string) {
		decoded, _ := FromOEMStrings(oemStrings(table))
		given, _ := Parse(map[string]string{key: value})
		for _, rules := range []Rules{decoded, given} {
			if again, err := FromOEMStrings(rules.OEMStrings()); err != nil || !rules.Empty() && !reflect.DeepEqual(again.byKey, rules.byKey) {
				t.Fatalf("%v became %v: %v", rules, again, err)
			}
		}
	})
}
