package vcenter

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestParseAddress(t *testing.T) {
	for text, want := range map[string]string{
		"vc.example.com": "vc.example.com", " VC.example.com:443\n": "vc.example.com", "vc:8443/sdk": "vc:8443",
		"https://vc/ui/#?extensionId=x": "vc", "https://192.0.2.1/sdk/": "192.0.2.1",
		"2001:db8::1": "[2001:db8::1]", "[2001:db8::443]": "[2001:db8::443]", "https://[2001:db8::1]:444/": "[2001:db8::1]:444",
		"": "", "http://vc": "", "vc:0": "", "vc:70000": "", "vc:x": "", "v c": "", "https://admin:secret@vc/sdk": "", "admin:secret@%@vc": "",
	} {
		got, err := ParseAddress(text)
		if got != want || errors.Is(err, redoubt.ErrInvalid) != (want == "") || err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
		if again, _ := ParseAddress(got); again != got {
			t.Errorf("%q becomes %q", got, again)
		}
	}
}

func TestParseFingerprint(t *testing.T) {
	const empty = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
	want := FingerprintOf(nil)
	for _, text := range []string{empty, "SHA256:" + empty + "\n", "sha256 Fingerprint=" + want, strings.ReplaceAll(want, ":", " ")} {
		if got, err := ParseFingerprint(text); got != want || !strings.HasPrefix(got, "E3:B0:") {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
	for _, text := range []string{"", empty[:40], empty + "00", "x" + empty[1:]} {
		if _, err := ParseFingerprint(text); !errors.Is(err, ErrInvalid) {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

func TestMatch(t *testing.T) {
	const uuid, swapped, mac = "4210aabb-ccdd-eeff-0011-223344556677", "bbaa1042-ddcc-ffee-0011-223344556677", "00:50:56:a1:00:01"
	const symmetric = "42000042-1111-2222-0011-223344556677"
	vm := func(name, uuid string, macs ...string) VM { return VM{Ref: Ref{name, uuid}, Name: name, MACs: macs} }
	web, template := vm("web", uuid, "00:50:56:a1:00:09", mac), vm("template", uuid, mac)
	template.Template = true
	for name, c := range map[string]struct {
		identity string
		vms      []VM
		want     error
	}{
		"same order":        {"uuid:" + uuid, []VM{web, vm("other", symmetric, mac)}, nil},
		"swapped":           {"uuid:" + swapped, []VM{web, template}, nil},
		"symmetric":         {"uuid:" + symmetric, []VM{vm("web", symmetric, mac)}, nil},
		"clone":             {"uuid:" + uuid, []VM{web, vm("clone", uuid, "00:50:56:a1:00:02")}, ErrAmbiguous},
		"both orders":       {"uuid:" + uuid, []VM{web, vm("clone", swapped, mac)}, ErrAmbiguous},
		"only a clone":      {"uuid:" + uuid, []VM{vm("clone", uuid, "00:50:56:a1:00:02")}, ErrAmbiguous},
		"only a template":   {"uuid:" + uuid, []VM{template}, ErrNoVM},
		"only the MAC":      {"mac:" + mac, []VM{web}, ErrNoVM},
		"inaccessible VM":   {"uuid:", []VM{vm("lost", "", mac)}, ErrNoVM},
		"a physical server": {"serial:" + uuid, []VM{web}, ErrNoVM},
	} {
		got, err := NewMatcher(c.vms).Match(c.identity, []string{"02:42:00:00:00:01", strings.ToUpper(mac)})
		if !errors.Is(err, c.want) || (got.Name == "web") != (c.want == nil) {
			t.Errorf("%s: got %q, %v; want %v", name, got.Name, err, c.want)
		}
	}
}

func TestProgramIsMissingOrCrashes(t *testing.T) {
	dir := t.TempDir()
	path := os.Getenv("PATH")
	t.Setenv("PATH", dir)
	client := Client{Connection: Connection{Address: "127.0.0.1", Password: "open-sesame"}}
	if _, err := client.Check(t.Context()); !errors.Is(err, ErrNoProgram) {
		t.Errorf("without the program: %v", err)
	}

	script := `#!/bin/sh
		{ echo "$@"; env; } | grep -q open-sesam[e] && exit 0
		grep -q open-sesam[e] || exit 0
		echo '{"change": {"kind": "power_off", "name": "web"}}'
		printf 'out\033of memory\nstack' >&2
		exit 2`
	if err := os.WriteFile(filepath.Join(dir, ProgramName), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+path)
	changes, err := client.PowerOff(t.Context(), Ref{})
	if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "(exit status 2) out of memory") || len(changes) != 1 || changes[0].String() != "powered off VM web" {
		t.Errorf("got %v, %v", changes, err)
	}
}

func TestLossesAreNamed(t *testing.T) {
	for _, c := range []struct {
		extras *Extras
		want   []string
	}{
		{&Extras{}, []string{"storage policy"}},
		{nil, []string{"storage policy", "does not say"}},
		{&Extras{Encrypted: true, TPM: true, RawDisks: 2}, []string{"storage policy", "encrypted", "TPM", "raw device mapping (the old VM had 2)"}},
	} {
		if got := (Hardware{Extras: c.extras}).Losses(); !slices.EqualFunc(got, c.want, strings.Contains) {
			t.Errorf("%+v: %q", c.extras, got)
		}
	}
}
