package storage

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

func TestParseRBD(t *testing.T) {
	keyring := filepath.Join(t.TempDir(), "keyring")
	if err := os.WriteFile(keyring, []byte("[client.admin]\n\tkey = c2VjcmV0\n\tcaps mon = \"allow *\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for address, want := range map[string]string{
		"rbd:pool/vm-101-disk-0:conf=/etc/pve/ceph.conf": `{"conf":"/etc/pve/ceph.conf","driver":"rbd","image":"vm-101-disk-0","pool":"pool"}`,
		`rbd:p/n/i:mon_host=192.0.2.1\:6789;[2001\:db8\:\:1]:auth_supported=cephx:id=admin:keyring=` + keyring: `{"driver":"rbd","image":"i","key-secret":"secret","namespace":"n",` +
			`"pool":"p","server":[{"host":"192.0.2.1","port":"6789"},{"host":"2001:db8::1","port":"0"}],"user":"admin"}`,
	} {
		r, err := parseRBD(address)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := json.Marshal(r.options(func(key []byte) string { return string(key) })); string(got) != want {
			t.Errorf("%s: %s, %v", address, got, err)
		}
	}
	if _, err := parseRBD("rbd:p/i:keyring=" + keyring + ".missing"); err == nil {
		t.Error("a missing keyring is accepted")
	}
}
