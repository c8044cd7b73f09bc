package archive

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

func FuzzNode(f *testing.F) {
	entries := make([]entry, fanout(0))
	entries[3] = entry{ref{1, 8, 100}, digest{1}, 2, 16}
	base, _ := encodeNode(entries, ref{}, nil)
	patch, _ := encodeNode(make([]entry, fanout(0)), ref{2, 8, 50}, entries)
	f.Add(base, []byte{})
	f.Add(patch, base)
	f.Fuzz(func(t *testing.T, blob, base []byte) {
		self := ref{9, 8, 1}
		n, err := decodeNode(0, self, blob, base)
		if err != nil {
			return
		}
		full, _ := encodeNode(n.entries, ref{}, nil)
		if again, err := decodeNode(0, self, full, nil); err != nil || !slices.Equal(again.entries, n.entries) {
			t.Fatalf("the node does not survive encoding: %v", err)
		}
	})
}

func FuzzManifest(f *testing.F) {
	text, err := json.Marshal(manifest{Format: 1, Point: Point{Description: Description{Group: "shop"}, Disks: newDisk(512).Disks()}, Pages: []page{{Size: 99}}})
	must(f, err)
	f.Add(text)
	f.Add([]byte(strings.Replace(string(text), `"data"`, `"../data"`, 1)))
	f.Fuzz(func(t *testing.T, text []byte) {
		m, err := decodeManifest(text)
		if err == nil && slices.ContainsFunc(m.Disks, func(d redoubt.Disk) bool { return strings.Contains(d.Name, "/") }) {
			t.Fatalf("accepted the disks %v", m.Disks)
		}
	})
}

func FuzzBlobAndKeyFile(f *testing.F) {
	id, key := newIdentity(f), secret.NewKey()
	a := New(nil, key)
	wrapped, err := id.Recipient().Wrap(key)
	must(f, err)
	body := append([]byte(header), wrapped...)
	f.Add(append(body, keyFileSum(key, "name", body)...))
	f.Add(a.appendBlob(nil, key, []byte("content")))
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := openKeyFile(id, "name", b); err == nil && got != key {
			t.Fatal("accepted another key")
		}
		if got, err := a.openBlob(key, 0, b); err == nil && string(got) != "content" {
			t.Fatalf("accepted %q", got)
		}
		if _, err := a.openBlob(key, 1, b); err == nil {
			t.Fatal("accepted a blob at another offset")
		}
		_, _ = a.openBlob(key, 0, key.Seal(b, "0")) // the decompressor must survive anything
	})
}

func TestNewerManifestIsNotTakenForDamage(t *testing.T) {
	if _, err := decodeManifest([]byte(`{"format":2,"roots":"other"}`)); !errors.Is(err, redoubt.ErrVersion) {
		t.Error(err)
	}
}

func TestBlockIndexIsBounded(t *testing.T) {
	var x blockIndex
	var e entry
	for i := range uint64(2*indexBlocks + 1) {
		binary.LittleEndian.PutUint64(e.sum[:], i)
		x.add(e)
	}
	_, first := x.find(digest{})
	if _, last := x.find(e.sum); first || !last || len(x.recent)+len(x.older) > 2*indexBlocks {
		t.Errorf("first %v, last %v, %d entries", first, last, len(x.recent)+len(x.older))
	}
}

func TestLoadCredentials(t *testing.T) {
	t.Setenv("AWS_PROFILE", "")
	t.Setenv("AWS_ACCESS_KEY_ID", "from the environment")
	path := filepath.Join(t.TempDir(), "credentials")
	for text, valid := range map[string]bool{
		"[default]\naws_access_key_id = id\naws_secret_access_key = se/c+ret=\n[other]\naws_access_key_id = x":                  true,
		"\ufeff[ default ] ; ours\r\n#aws_access_key_id=old\r\nAWS_ACCESS_KEY_ID='id'\r\naws_secret_access_key=se/c+ret= # new": true,
		"[default]\naws_secret_access_key = se/c+ret=\ncredential_process = /bin/false now":                                     false,
		"export AWS_ACCESS_KEY_ID=id\nexport AWS_SECRET_ACCESS_KEY=\"se/c+ret=\"\n":                                             true,
		"\ufeffAccess key ID,Secret access key\r\nid,se/c+ret=\r\n":                                                             true,
		"Access key ID,Secret access key\nid,se/c+ret=\nother,secret\n":                                                         false,
		"[other]\naws_access_key_id = id\naws_secret_access_key = se/c+ret=":                                                    false,
	} {
		must(t, os.WriteFile(path, []byte(text), 0o600))
		c, err := LoadCredentials(path)
		if valid != (err == nil) || valid && c != (Credentials{AccessKey: "id", SecretKey: "se/c+ret="}) || strings.Contains(fmt.Sprint(c, err), "c+ret") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestConnectNeedsAnExplicitEndpoint(t *testing.T) {
	for _, url := range []string{"", "vault", "s3://vault/prefix", "https:///vault", "https://host.invalid", "https://host.invalid/a", "https://id:password@host.invalid/vault", "https://host.invalid/vault?x=1"} {
		_, err := Connect(Config{URL: url, Credentials: Credentials{AccessKey: "a", SecretKey: "b"}})
		if !errors.Is(err, redoubt.ErrInvalid) || strings.Contains(err.Error(), "password") {
			t.Errorf("%q: %v", url, err)
		}
	}
}
