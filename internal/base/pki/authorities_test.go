package pki

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// An authority is changed for another one node by node, as docs/guides/certificates.md
// says: at every moment each node lets in each other one, in both directions.
func TestChangeOfTheAuthority(t *testing.T) {
	first, second := authority(t), authority(t)
	now := time.Now()
	var dirs []string
	var nodes []*Credentials
	for _, name := range []string{"n1", "n2", "n3"} {
		dir := issued(t, first, Identity{RoleTarget, name}, now)
		c, err := Load(dir)
		if err != nil {
			t.Fatal(err)
		}
		dirs, nodes = append(dirs, dir), append(nodes, c)
	}
	all := func(step string) {
		t.Helper()
		for i, c := range nodes {
			if _, err := c.Reload(now); err != nil {
				t.Fatalf("%s: %v", step, err)
			}
			for _, d := range nodes[:i] {
				for _, x := range [][2]*Credentials{{c, d}, {d, c}} {
					if _, serr, cerr := shake(t, x[0].ServerTLS("p"), x[1].ClientTLS("p", RoleTarget)); serr != nil || cerr != nil {
						t.Errorf("%s: %s at %s: %v, %v", step, x[1].Identity(), x[0].Identity(), serr, cerr)
					}
				}
			}
		}
	}
	read := func(dir string) []byte {
		b, err := os.ReadFile(filepath.Join(dir, CACertFile))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	old, young := read(first), read(second)
	both := [][]byte{slices.Concat(old, young), slices.Concat(young, []byte("# the one before\n"), old)}
	put := func(dir, file string, b []byte) {
		if err := os.WriteFile(filepath.Join(dir, file), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for i, dir := range dirs { // in any order
		put(dir, CACertFile, both[i%2])
		all("both are trusted")
	}
	put(second, CACertFile, both[1]) // so that what it issues trusts both
	for i, dir := range dirs {
		replace(t, dir, issued(t, second, nodes[i].Identity(), now), allFiles...)
		if !bytes.Contains(read(dir), old) {
			t.Fatal("a new certificate does not trust the old authority")
		}
		all("a new certificate")
	}
	for _, dir := range dirs {
		put(dir, CACertFile, young)
		all("the old one is gone")
	}
	thief, err := Load(issued(t, first, Identity{RoleTarget, "n1"}, now))
	if err != nil {
		t.Fatal(err)
	}
	if _, serr, _ := shake(t, nodes[0].ServerTLS("p"), thief.ClientTLS("p")); serr == nil {
		t.Error("a certificate of the old authority is let in")
	}
	for name, b := range map[string][]byte{"nothing": nil, "a key": slices.Concat(young, readKeyFile(t, dirs[0])), "cut": young[:len(young)/2]} {
		put(dirs[0], CACertFile, b)
		if _, err := Load(dirs[0]); !errors.Is(err, redoubt.ErrInvalid) || redoubt.Hint(err) == "" {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func readKeyFile(t *testing.T, dir string) []byte {
	b, err := os.ReadFile(filepath.Join(dir, NodeKeyFile))
	if err != nil {
		t.Fatal(err)
	}
	return b
}
