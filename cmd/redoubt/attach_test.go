package main

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

// Who attaches a disk by hand learns how to mount it; scripts get the device alone.
func TestAttachedDiskTellsMountOptions(t *testing.T) {
	doc, err := os.ReadFile("../../docs/guides/attach.md")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(doc), mountOptions) {
		t.Errorf("docs/guides/attach.md has other options than %s", mountOptions)
	}
	for _, c := range []struct {
		what   string
		got    attached
		person bool
		told   bool
	}{
		{"by hand", attached{Device: "/dev/nbd0", Group: "shop"}, true, true},
		{"by a script", attached{Device: "/dev/nbd0", Group: "shop"}, false, false},
		{"of another host", attached{Device: "/dev/nbd0"}, true, false},
	} {
		var out, said bytes.Buffer
		if err := (&app{out: &out, err: &said}).showAttached(c.got, c.person); err != nil || out.String() != "/dev/nbd0\n" {
			t.Errorf("%s: %q, %v", c.what, out.String(), err)
		}
		if strings.Contains(said.String(), mountOptions) != c.told {
			t.Errorf("%s: said %q", c.what, said.String())
		}
	}
}

// The kernel gives a connection up for good at its timeout: with one, a daemon that
// stood still comes back to I/O errors.
func TestAttachedDiskOutwaitsAPause(t *testing.T) {
	if d, err := attachCommand(&app{}).Flags().GetDuration("io-timeout"); err != nil || d != 0 {
		t.Errorf("--io-timeout is %s unless it is given, %v", d, err)
	}
}
