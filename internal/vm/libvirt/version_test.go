package libvirt

import (
	"fmt"
	"strings"
	"testing"

	"libvirt.org/go/libvirtxml"
)

func TestVersions(t *testing.T) {
	for _, c := range []struct {
		v                              Versions
		tooOld                         string
		underLoad, reconnect, rawNodes bool
	}{
		{Versions{7_000_000, 5_002_000}, "libvirt 7.0", false, false, true}, // Debian 11
		{Versions{8_000_000, 6_001_000}, "QEMU 6.1", false, false, true},
		{Versions{8_000_000, 6_002_000}, "", false, false, true},  // Ubuntu 22.04
		{Versions{9_000_000, 7_002_022}, "", true, false, true},   // Debian 12
		{Versions{10_000_000, 8_002_002}, "", true, true, true},   // Ubuntu 24.04
		{Versions{11_003_000, 10_000_002}, "", true, true, false}, // Debian 13
		{Versions{9_000_000, 0}, "", true, false, true},
	} {
		if err := c.v.Check(); (err == nil) != (c.tooOld == "") || !strings.Contains(fmt.Sprint(err), c.tooOld) {
			t.Errorf("%v: got %v, want too old: %q", c.v, err, c.tooOld)
		}
		if c.v.CopiesUnderLoad() != c.underLoad || c.v.HasReconnect() != c.reconnect || c.v.HasRawNodes() != c.rawNodes {
			t.Errorf("%v: copies under load %t, reconnect %t, raw nodes %t", c.v, c.v.CopiesUnderLoad(), c.v.HasReconnect(), c.v.HasRawNodes())
		}
	}
}

func nbdDomain(t *testing.T, driver, reconnect string) (string, *libvirtxml.Domain) {
	text := fmt.Sprintf(`<domain><devices><disk type="network"><driver %s/><source protocol="nbd" name="vda"><host transport="unix" socket="/s"/>%s</source></disk></devices></domain>`, driver, reconnect)
	d := &libvirtxml.Domain{}
	if err := d.Unmarshal(text); err != nil {
		t.Fatal(err)
	}
	return text, d
}

func TestDiskXMLDecidesWhetherQEMUWaits(t *testing.T) {
	const stop, tenMinutes, forever = `error_policy="stop"`, `<reconnect delay="600"/>`, `<reconnect delay="2147483647"/>`
	for _, c := range []struct {
		driver, reconnect string
		impatient         int
	}{
		{stop, tenMinutes, 0}, {stop, "", 1}, {"", tenMinutes, 1}, {stop + ` rerror_policy="report"`, tenMinutes, 1}, {"", forever, 0},
	} {
		_, d := nbdDomain(t, c.driver, c.reconnect)
		if got, _ := impatientSources(d, "/s"); len(got) != c.impatient {
			t.Errorf("%s %s: %d disks need another connection, want %d", c.driver, c.reconnect, len(got), c.impatient)
		}
	}
}

func TestMissingReconnectIsAdded(t *testing.T) {
	before, d := nbdDomain(t, `type="raw"`, "")
	want, complete := nbdDomain(t, `type="raw"`, `<reconnect delay="600"/>`)
	if !LacksReconnect(d, "/s") || LacksReconnect(d, "/other") || LacksReconnect(complete, "/s") {
		t.Error("LacksReconnect is wrong")
	}
	doc, _ := ParseTree(before)
	changed := addReconnect(doc, "/s", []string{"vda"})
	if got, err := doc.WriteToString(); !changed || got != want || err != nil {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}
	if doc, _ = ParseTree(before); addReconnect(doc, "/s", []string{"vda", "vdb"}) {
		t.Error("the definition is changed while vdb is being moved")
	}
}
