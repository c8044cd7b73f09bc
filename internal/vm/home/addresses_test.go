package home

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// fakeAgent cannot open an empty file.
type fakeAgent struct {
	file       string
	interfaces []libvirt.GuestInterface
	open       bool
}

func (a *fakeAgent) Agent(_ context.Context, _, command string, _, result any) error {
	switch {
	case command == "guest-file-open" && a.file == "":
		return errors.New("the command has been disabled")
	case command == "guest-file-read":
		return json.Unmarshal([]byte(`{"buf-b64": "`+base64.StdEncoding.EncodeToString([]byte(a.file))+`"}`), result)
	}
	a.open = command == "guest-file-open"
	return nil
}

func (a *fakeAgent) GuestInterfaces(context.Context, string) ([]libvirt.GuestInterface, error) {
	return a.interfaces, nil
}

func TestAGuestGivesItsAddresses(t *testing.T) {
	p := netip.MustParsePrefix
	interfaces := []libvirt.GuestInterface{
		{Name: "docker0", MAC: "02:42:00:00:00:01", Addresses: []netip.Prefix{p("172.17.0.1/16")}},
		{Name: "eth0", MAC: "52:54:00:00:00:0a", Addresses: []netip.Prefix{p("10.0.0.7/24"), p("fe80::1/64"), p("2001:db8::5054:ff:fe00:a/64"), p("2001:db8::7/64")}},
	}
	const fromAgent = "agent false [10.0.0.7/24 2001:db8::7/64]"
	card := libvirtxml.DomainInterface{MAC: &libvirtxml.DomainInterfaceMAC{Address: "52:54:00:00:00:0A"}}
	d := &libvirt.Domain{Live: &libvirtxml.Domain{Devices: &libvirtxml.DomainDeviceList{Interfaces: []libvirtxml.DomainInterface{card}}}}
	for agent, want := range map[*fakeAgent]string{
		{file: `{"origin": "files", "unit": true, "addresses": ["10.0.0.8/24"]}`, interfaces: interfaces}: "files true [10.0.0.8/24]",
		{file: `{"origin": "files", "unit": true, "addresses": ["x"]}`, interfaces: interfaces}:           fromAgent,
		{interfaces: interfaces}: fromAgent,
		{}:                       " false []",
	} {
		f := guestAddresses(t.Context(), agent, d)
		if got := fmt.Sprintf("%s %t %v", f.Origin, f.Unit, f.Addresses); got != want || agent.open {
			t.Errorf("%+v: got %q, want %q", agent, got, want)
		}
	}
}

func TestFactsOutlastAFewFailedReads(t *testing.T) {
	var w addressWatch
	for range 2 {
		for range maxMisses {
			if store, _ := w.decide(readdress.FromFiles, readdress.FromAgent); store {
				t.Fatal("a guest that is booting has lost its facts")
			}
		}
		if store, pause := w.decide(readdress.FromFiles, readdress.FromAgent); !store || pause != agentOnlyPause {
			t.Fatal("a guest without the unit keeps its facts, or is asked too often:", pause)
		}
		if store, _ := w.decide(readdress.FromAgent, ""); store {
			t.Fatal("a guest that does not answer has lost its facts")
		}
		w.decide(readdress.FromAgent, readdress.FromFiles)
	}
}
