package proxmox

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

const webUUID = "5c1d3f0e-7a52-4b8e-9d41-0f6a2b7c8e19"

const webConfig = `#the shop%3A do not stop
agent: enabled=1,fstrim_cloned_disks=1
bios: ovmf
cipassword: $5$secret
efidisk0: local-lvm:vm-101-disk-0,efitype=4m,size=4M
ide0: none,media=cdrom
ide2: local:iso/debian.iso,media=cdrom
name: web
net0: virtio=BC:24:11:00:00:01,bridge=vmbr0,tag=20
parent: before
scsi10: /dev/disk/by-id/wwn-1,scsiblock=1
scsi2: local:101/vm-101-disk-1.qcow2,backup=0,size=8G
smbios1: uuid=` + webUUID + `
tags: dr;shop
tpmstate0: local-lvm:vm-101-disk-2,version=v2.0
unused0: local:101/vm-101-disk-9.raw
virtio0: file=/srv/a.qcow2,ro=1
vmgenid: 0

[PENDING]
name: other

[before]
scsi3: local:101/vm-101-disk-3.raw
`

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func parse(t *testing.T, text string) Config {
	t.Helper()
	c, err := ParseConfig(text)
	must(t, err)
	return c
}

func TestParseConfig(t *testing.T) {
	got := parse(t, "#a: b\nname: a\nname:  b \r\nnonsense\nempty:\n Name: c\ndescription: d\ncdrom: none\nargs: -a [b]\n[special:cloudinit]\ncores: 2\n")
	if want := "args: -a [b]\nide2: none\nname: b\n"; got.String() != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if _, err := ParseConfig(strings.Repeat("#", maxConfig+1)); !errors.Is(err, redoubt.ErrInvalid) {
		t.Errorf("a configuration that is too large: %v", err)
	}
}

func FuzzConfig(f *testing.F) {
	f.Add(webConfig)
	f.Add("scsi0: ,=,==a, ,:\nnet0: =\nefidisk0: x\nbios: ovmf\n\tstate\n")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseConfig(text)
		if err != nil {
			return
		}
		if again, err := ParseConfig(c.String()); err == nil && !maps.Equal(c, again) {
			t.Errorf("%q became %q", c, again)
		}
		for _, value := range c {
			if p := ParseProperties(value); !slices.Equal(p, ParseProperties(FormatProperties(p))) {
				t.Errorf("the properties of %q change when they are formatted", value)
			}
		}
		describe("101", c, true)
		section(text, "", "101")
	})
}

// The identity is stored in the configuration of each protected VM's group.
func TestIdentityIsStable(t *testing.T) {
	if got := Identity("101", strings.ToUpper(webUUID)).String(); got != "bdb6faf2-c514-543e-aaa8-16822465aa7a" {
		t.Errorf("the identity is %s", got)
	}
}

func TestOnlyReleaseNineIsSupported(t *testing.T) {
	for text, ok := range map[string]bool{
		"pve-manager/9.0.3/025864202ebb6109 (running kernel: 6.14.8-2-pve)\n": true,
		"pve-manager/8.4.1/2a5fa54a8503f96d (running kernel: 6.8.12-9-pve)\n": false,
		"pve-manager/90.1/0\n": false,
		"":                     false,
	} {
		if err := checkRelease(text); (err == nil) != ok {
			t.Errorf("%q: %v", text, err)
		}
	}
}
