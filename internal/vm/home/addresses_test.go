package home

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"libvirt.org/go/libvirtxml"
)

func TestAGuestGivesItsAddresses(t *testing.T) {
	const interfaces = `[{"name": "docker0", "hardware-address": "02:42:00:00:00:01", "ip-addresses": [{"ip-address": "172.17.0.1", "prefix": 16}]},
		{"name": "eth0", "hardware-address": "52:54:00:00:00:0a", "ip-addresses": [{"ip-address": "10.0.0.7", "prefix": 24},
			{"ip-address": "fe80::1", "prefix": 64}, {"ip-address": "2001:db8::5054:ff:fe00:a", "prefix": 64}, {"ip-address": "2001:db8::7", "prefix": 64}]}]`
	const fromAgent = "agent false [10.0.0.7/24 2001:db8::7/64]"
	cards := []libvirtxml.DomainInterface{{MAC: &libvirtxml.DomainInterfaceMAC{Address: "52:54:00:00:00:0A"}}}
	for name, c := range map[string]struct{ file, interfaces, want string }{
		"with the unit":    {`{"origin": "files", "unit": true, "addresses": ["10.0.0.8/24"]}`, interfaces, "files true [10.0.0.8/24]"},
		"without the file": {"", interfaces, fromAgent},
		"a damaged file":   {`{"origin": "files", "unit": true, "addresses": ["x"]}`, interfaces, fromAgent},
		"frozen":           {"", "", " false []"},
	} {
		replies, open := map[string]string{"guest-network-get-interfaces": c.interfaces}, false
		if c.file != "" {
			replies["guest-file-open"] = "1000"
			replies["guest-file-read"] = `{"buf-b64": "` + base64.StdEncoding.EncodeToString([]byte(c.file)) + `"}`
		}
		f := guestAddresses(cards, func(command string, _, result any) error {
			if open = command == "guest-file-read"; replies[command] == "" {
				return errors.New("the command has been disabled")
			}
			return json.Unmarshal([]byte(replies[command]), result)
		})
		if got := fmt.Sprintf("%s %t %v", f.Origin, f.Unit, f.Addresses); got != c.want || open {
			t.Errorf("%s: got %q, want %q; the file is still open: %t", name, got, c.want, open)
		}
	}
}
