package home

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// domain returns one that is off, or that runs with the live XML.
func domain(t *testing.T, config, live string) *libvirt.Domain {
	parse := func(xml string) *libvirtxml.Domain {
		d := &libvirtxml.Domain{Devices: &libvirtxml.DomainDeviceList{}, OS: &libvirtxml.DomainOS{}}
		if err := d.Unmarshal("<domain><uuid>u</uuid>" + xml + "</domain>"); err != nil {
			t.Fatal(err)
		}
		return d
	}
	if live == "" {
		return &libvirt.Domain{Name: "web", State: libvirt.Off, Config: parse(config), Live: parse(config)}
	}
	return &libvirt.Domain{Name: "web", State: libvirt.Running, Config: parse(config), Live: parse(live)}
}

func TestVariablesAreFoundInTheLiveXML(t *testing.T) {
	const auto = "<os firmware='efi'/>"
	vars, r := filepath.Join(t.TempDir(), "web_VARS.fd"), &record{}
	check := func(d *libvirt.Domain, path, problem string) {
		t.Helper()
		r.observe(d, time.Now())
		p, missing := locateState(d, r.LastRun, "")
		if got := strings.Join(missing, ";"); p.NVRAM != path || !strings.Contains(got, problem) || problem == "" && got != "" {
			t.Errorf("got %q and %q, want %q and %q", p.NVRAM, got, path, problem)
		}
	}
	off := domain(t, auto, "")
	check(off, "/var/lib/libvirt/qemu/nvram/web_VARS.fd", "")
	if err := os.WriteFile(vars, []byte{1}, 0o600); err != nil {
		t.Fatal(err)
	}
	check(domain(t, auto, "<os><loader type='pflash' secure='yes'>/code</loader><nvram template='/template'>"+vars+"</nvram></os>"), vars, "")
	check(off, vars, "")
	if want := (vm.Firmware{Loader: "/code", Template: "/template", Secure: true}); r.LastRun.Firmware != want {
		t.Errorf("the firmware is %v", r.LastRun.Firmware)
	}
	if err := os.Remove(vars); err != nil {
		t.Fatal(err)
	}
	check(off, vars, "UEFI variables were not found")
	off.Name = "renamed"
	check(off, filepath.Join(filepath.Dir(vars), "renamed_VARS.fd"), "")
}

func TestStateThatCannotTravelIsReported(t *testing.T) {
	tpm := func(backend string) string { return "<devices><tpm>" + backend + "</tpm></devices>" }
	for xml, want := range map[string]string{
		"<os/>": "",
		"<os firmware='efi'><loader stateless='yes'/></os>":                          "",
		"<os><nvram type='network'><source protocol='iscsi' name='n'/></nvram></os>": "on the network",
		"<os><nvram type='block'><source dev='/dev/x'/></nvram></os>":                "block device",
		"<os><loader type='pflash' readonly='no'>/x</loader></os>":                   "writable firmware",
		"<os><nvram type='file'><source file='/nonexistent/vars'/></nvram></os>":     "not found at /nonexistent/vars",
		tpm("<backend type='emulator'/>"):                                            "TPM state was not found",
		tpm("<backend type='passthrough'/>"):                                         "is a device",
		tpm("<backend type='emulator'><source type='dir' path='/x'/></backend>"):     "<source> path",
	} {
		d := domain(t, xml, "")
		d.ShutDown = true
		_, missing := locateState(d, nil, t.TempDir())
		if got := strings.Join(missing, ";"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", xml, got, want)
		}
	}
}

func TestTheAgentIsRememberedUntilItStaysAway(t *testing.T) {
	channel := func(state string) *libvirt.Domain {
		return domain(t, "", "<devices><channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0' state='"+state+"'/></channel></devices>")
	}
	with, without, off := channel("connected"), channel("disconnected"), domain(t, "", "")
	r, now := &record{}, time.Now()
	for i, step := range []struct {
		d    *libvirt.Domain
		want bool
	}{{without, false}, {with, true}, {without, true}, {off, true}, {without, true}, {without, false}} {
		now = now.Add(agentGrace)
		if r.observe(step.d, now); r.LastRun.Agent != step.want {
			t.Errorf("step %d: agent is %t", i, r.LastRun.Agent)
		}
	}
}

func TestMediaAreCopiedWithinTheLimits(t *testing.T) {
	def, dir := &vm.Definition{}, t.TempDir()
	for i, size := range []int{vm.MaxMediumSize + 1, vm.MaxMediumSize, vm.MaxMediumSize - 4096, 8192, 100} {
		path := filepath.Join(dir, string(rune('a'+i)))
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(path, int64(size)); err != nil {
			t.Fatal(err)
		}
		def.Media = append(def.Media, vm.Medium{Path: path})
	}
	def.Media = append(def.Media, vm.Medium{Path: filepath.Join(dir, "absent")})
	loadMedia(def, func() (*vm.Definition, error) { return nil, vm.ErrNoDefinition })
	for i, want := range []string{"larger than 16 MiB", "", "", "leave only 4 KiB", "", "no such file"} {
		if m := def.Media[i]; !strings.Contains(m.Problem, want) || (want == "") != (len(m.Data) > 0) {
			t.Errorf("medium %d has %d bytes: %q, want %q", i, len(m.Data), m.Problem, want)
		}
	}
}

func TestARemovedMediumKeepsItsCopy(t *testing.T) {
	path := filepath.Join(t.TempDir(), "seed.iso")
	last := &vm.Definition{Media: []vm.Medium{{Target: "sda", Path: path, Size: 3, Data: []byte("old")}, {Target: "sdb", Path: path, Size: 3, Data: []byte("old")}}}
	def := &vm.Definition{Observed: &vm.Observed{}, Media: []vm.Medium{{Target: "sda", Path: path}, {Target: "sdb", Path: path + ".other"}}}
	loadMedia(def, func() (*vm.Definition, error) { return last, nil })
	if string(def.Media[0].Data) != "old" || def.Media[1].Size != 0 || len(def.Observed.Differences) != 1 {
		t.Errorf("got %v and %q", def.Media, def.Observed.Differences)
	}
}

func TestAFileWithTheSameSizeAndTimeIsCopiedAgain(t *testing.T) {
	path, modified, now := filepath.Join(t.TempDir(), "seed.iso"), time.Unix(1e9, 0), time.Unix(11e8, 0)
	replace := func(content string) string {
		if err := errors.Join(os.WriteFile(path+".new", []byte(content), 0o600), os.Chtimes(path+".new", modified, modified), os.Rename(path+".new", path)); err != nil {
			t.Fatal(err)
		}
		return fingerprint(&vm.Definition{}, []string{path}, now)
	}
	if before, after := replace("old"), replace("new"); before == after {
		t.Error("the fingerprint has not changed")
	}
}
