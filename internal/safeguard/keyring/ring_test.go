package keyring

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

// testSite is nodes that share one real catalog. It runs in a synctest bubble.
type testSite struct {
	*testing.T
	local    *catalog.Local
	recovery secret.Identity
}

type testNode struct {
	*Ring
	site *testSite
	id   redoubt.NodeID
	dir  string
	stop func()

	external bool
}

func (n *testNode) ID() redoubt.NodeID        { return n.id }
func (n *testNode) Catalog() *catalog.Catalog { return n.site.local.Catalog() }
func (n *testNode) keyFile() string           { return filepath.Join(n.dir, FileName) }

func (n *testNode) Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error {
	for {
		docs, err := decide(n.Catalog())
		if err != nil || len(docs) == 0 {
			return err
		}
		if _, err := n.site.local.Propose(ctx, catalog.PutDocuments{Documents: docs}); !errors.Is(err, redoubt.ErrExists) {
			return err
		}
	}
}

func withSite(t *testing.T, test func(*testSite)) {
	synctest.Test(t, func(t *testing.T) { test(&testSite{t, catalog.NewLocal(), newIdentity(t)}) })
}

func newIdentity(t testing.TB) secret.Identity {
	id, err := secret.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func (s *testSite) must(err error) {
	s.Helper()
	s.fails(err, nil)
}

func (s *testSite) fails(err, want error) {
	s.Helper()
	if !errors.Is(err, want) {
		s.Fatalf("got %v, want %v", err, want)
	}
}

func (s *testSite) settle() { time.Sleep(time.Minute) }

// add makes a member without starting it.
func (s *testSite) add(id redoubt.NodeID) *testNode {
	_, err := s.local.Propose(s.Context(), catalog.PutNode{Node: catalog.NodeInfo{ID: id, Addr: string(id) + ":7700", Instance: "i" + string(id)}})
	s.must(err)
	return &testNode{site: s, id: id, dir: s.TempDir()}
}

func (n *testNode) start() *testNode {
	ring, err := Open(Options{Cluster: n, KeyFile: n.keyFile(), External: n.external, Dir: n.dir, Now: time.Now, Logger: slog.New(slog.DiscardHandler)})
	n.site.must(err)
	ctx, cancel := context.WithCancel(n.site.Context())
	n.Ring, n.stop = ring, func() { cancel(); synctest.Wait() }
	n.site.Cleanup(n.stop)
	go ring.Run(ctx)
	n.site.settle()
	return n
}

// encrypted returns two nodes of a site that encrypts, and the key of group "g".
func (s *testSite) encrypted() (a, b *testNode, id secret.KeyID, key secret.Key) {
	a, b = s.add("a").start(), s.add("b").start()
	s.must(a.Init(s.Context(), s.recovery.Recipient(), true))
	s.settle()
	id, key, err := a.CurrentKey("g")
	if s.must(err); id == 0 {
		s.Fatal("the site does not encrypt")
	}
	return a, b, id, key
}

func (s *testSite) hasKey(keys secret.GroupKeys, id secret.KeyID, want secret.Key) {
	s.Helper()
	if got, err := keys.Key("g", id); err != nil || got != want {
		s.Fatalf("key %v is missing or wrong: %v", id, err)
	}
}

// verify does what "redoubt key verify" does.
func (n *testNode) verify(id secret.Identity) (rotated bool, _ error) {
	st := n.Status()
	siteKey, err := Unwrap(id, st.Recovery, st.Pending)
	if err != nil {
		return false, err
	}
	return n.Verify(n.site.Context(), siteKey, id.Recipient().Public, func(secret.GroupKeys) error { return nil })
}

func (s *testSite) offline(nodes ...*testNode) *Offline {
	f := &Offline{}
	for _, n := range nodes {
		f.Add(n.Catalog(), n.dir)
	}
	return f
}

func TestEncryptionWaitsForEveryNode(t *testing.T) {
	withSite(t, func(s *testSite) {
		a, old := s.add("a").start(), s.add("old")
		_, err := a.Recovery()
		s.fails(err, ErrNoRecoveryKey)
		s.fails(a.Init(t.Context(), s.recovery.Recipient(), true), redoubt.ErrUnavailable)
		old.start()
		s.fails(a.Init(t.Context(), secret.Recipient{}, true), redoubt.ErrInvalid)
		s.must(a.Init(t.Context(), s.recovery.Recipient(), false))
		if id, _, err := old.CurrentKey("g"); id != 0 || err != nil {
			t.Fatalf("a ring for the archive alone gives key %v, %v", id, err)
		}
		s.fails(a.Init(t.Context(), newIdentity(t).Recipient(), true), redoubt.ErrExists)
		s.must(a.Init(t.Context(), secret.Recipient{}, true))
		id, key, err := old.CurrentKey("g")
		s.must(err)
		s.hasKey(s.add("new").start(), id, key)
		if other, _ := a.Key("h", id); other == key {
			t.Error("two groups share a key")
		}
		revision := a.Catalog().DocumentRevision()
		if s.settle(); a.Catalog().DocumentRevision() != revision {
			t.Error("idle nodes keep rewriting the ring")
		}
	})
}

func TestANewSiteStoresNothingBeforeItHasKeys(t *testing.T) {
	withSite(t, func(s *testSite) {
		a := s.add("a")
		r, err := Open(Options{Cluster: a, KeyFile: a.keyFile(), Dir: a.dir, Expected: true})
		s.must(err)
		_, _, err = r.CurrentKey("g")
		s.fails(err, secret.ErrNoKey)
	})
}

func TestLostKeyFilesAreRecovered(t *testing.T) {
	withSite(t, func(s *testSite) {
		a, b, id, key := s.encrypted()
		a.stop()
		s.must(os.WriteFile(a.keyFile(), []byte("damaged"), 0o600))
		s.fails(a.start().Missing(), secret.ErrNoKey)
		s.must(os.Remove(a.keyFile()))
		s.settle()
		s.hasKey(a, id, key) // from b

		a.stop()
		b.stop()
		s.must(errors.Join(os.Remove(a.keyFile()), os.Remove(b.keyFile())))
		for _, n := range []*testNode{a.start(), b.start()} {
			_, _, err := n.CurrentKey("g")
			s.fails(err, secret.ErrNoKey)
			s.must(n.Missing()) // other nodes get a moment to help
			s.settle()
			s.fails(n.Status().Problem, secret.ErrNoKey)
		}
		s.fails(a.Rotate(t.Context(), nil, newIdentity(t).Recipient()), secret.ErrNoKey)
		_, err := a.verify(s.recovery)
		s.must(err)
		s.hasKey(b, id, key)
		s.must(b.Status().Problem)
	})
}

func TestMissingKeyDeviceGetsNoNewKey(t *testing.T) {
	withSite(t, func(s *testSite) {
		_, _, id, key := s.encrypted()
		n := s.add("external")
		n.external = true
		s.hasKey(n.start(), id, key) // a new node creates its file
		away := n.keyFile() + ".unmounted"
		mount := func() error { return os.Rename(away, n.keyFile()) }
		generate := func() error { _, err := CreateKeyFile(n.keyFile()); return err }
		for _, fix := range []func() error{mount, generate} {
			n.stop()
			s.must(os.Rename(n.keyFile(), away))
			s.fails(n.start().Missing(), secret.ErrNoKey)
			_, err := os.Stat(n.keyFile())
			s.fails(err, os.ErrNotExist)
			s.must(fix())
			s.settle()
			s.hasKey(n, id, key)
		}
		if generate() == nil {
			s.Error("a key file was replaced")
		}
	})
}

func TestChangedKeyFileIsNoticedWithoutRestart(t *testing.T) {
	withSite(t, func(s *testSite) {
		a, _, _, _ := s.encrypted()
		saved, err := os.ReadFile(a.keyFile())
		s.must(err)
		s.must(os.Remove(a.keyFile()))
		s.fails(a.CheckKeyFile(), os.ErrNotExist)
		for text, want := range map[string]bool{"damaged": false, newIdentity(t).Text(): false, string(saved): true} {
			s.must(os.WriteFile(a.keyFile(), []byte(text), 0o600))
			if err := a.CheckKeyFile(); (err == nil) != want {
				s.Errorf("the file is the original: %v, but the check returned %v", want, err)
			}
		}
	})
}

func TestCheckStartAllowsANewKey(t *testing.T) {
	withSite(t, func(s *testSite) {
		a, _, _, _ := s.encrypted()
		a.stop()
		saved, err := os.ReadFile(a.keyFile())
		s.must(err)
		for _, c := range []struct {
			text  string
			warns bool
			want  error
		}{{string(saved), false, nil}, {newIdentity(t).Text(), true, nil}, {"damaged", false, secret.ErrNoKey}} {
			s.must(os.WriteFile(a.keyFile(), []byte(c.text), 0o600))
			warning, err := CheckStart(Options{KeyFile: a.keyFile(), Dir: a.dir})
			if s.fails(err, c.want); (warning != "") != c.warns {
				s.Errorf("want a warning: %v, got %q", c.warns, warning)
			}
		}
	})
}

func TestCheckStartFailsIfTheKeyRingCannotBeRead(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, copyName), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := CheckStart(Options{KeyFile: filepath.Join(dir, FileName), Dir: dir}); err == nil {
		t.Error("the check passed, although the node would not start")
	}
}

func TestRotationTakesEffectWhenTheNewKeyIsVerified(t *testing.T) {
	withSite(t, func(s *testSite) {
		a, b, oldID, oldKey := s.encrypted()
		sealed, err := a.Seal([]byte("password"), "label")
		s.must(err)
		next := newIdentity(t)
		s.fails(a.Rotate(t.Context(), new(secret.NewKey()), next.Recipient()), secret.ErrWrongKey)
		oldSiteKey, err := Unwrap(s.recovery, a.Status().Recovery)
		s.must(err)
		s.must(a.Rotate(t.Context(), &oldSiteKey, next.Recipient()))
		if rotated, err := b.verify(s.recovery); rotated || err != nil {
			t.Fatalf("the old key, before the new one is verified: %v, %v", rotated, err)
		}
		b.stop()
		if rotated, err := a.verify(next); !rotated || err != nil {
			t.Fatalf("the new key: %v, %v", rotated, err)
		}
		a.stop()
		id, key, err := b.start().CurrentKey("g") // without a's help
		if err != nil || id == oldID || key == oldKey {
			t.Fatalf("the group has no new key: %v", err)
		}
		s.hasKey(b, oldID, oldKey)
		if got, err := b.Open(sealed, "label"); err != nil || string(got) != "password" {
			t.Errorf("a sealed secret: %q, %v", got, err)
		}
		if r, err := b.Recovery(); err != nil || r != next.Recipient() {
			t.Errorf("the recipient is not the new key: %v", err)
		}
		s.fails(b.Rotate(t.Context(), &oldSiteKey, s.recovery.Recipient()), secret.ErrWrongKey)
		_, err = s.offline(b).Unlock(s.recovery)
		s.fails(err, secret.ErrWrongKey)
		keys, err := s.offline(a, b).Unlock(next)
		s.must(err)
		s.hasKey(keys, id, key)
		s.hasKey(keys, oldID, oldKey)
	})
}

func TestNodesRestoreARingThatLosesKeys(t *testing.T) {
	for name, change := range map[string]func(o opened) *opened{
		"deleted":        func(opened) *opened { return nil },
		"other keys":     func(o opened) *opened { return o.withKeys([]secret.Key{secret.NewKey()}) },
		"encryption off": func(o opened) *opened { o.Encrypt = false; return &o },
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(s *testSite) {
				a, b, id, key := s.encrypted()
				a.stop()
				b.stop()
				d := a.Catalog().Document(ringTable.Kind, ringName)
				if d.Body = nil; change(*a.held) != nil {
					var err error
					d, err = change(*a.held).seal(a.Catalog())
					s.must(err)
				}
				_, err := s.local.Propose(t.Context(), catalog.PutDocuments{Documents: []catalog.Document{d}})
				s.must(err)
				keys, err := s.offline(a).Unlock(s.recovery)
				s.must(err)
				s.hasKey(keys, id, key)
				a.start()
				b.start()
				if got, _, err := s.add("new").start().CurrentKey("g"); got != id || err != nil {
					t.Fatalf("a new node encrypts with %v instead of %v: %v", got, id, err)
				}
			})
		})
	}
}

func TestANodeIgnoresTheRingOfItsFormerCluster(t *testing.T) {
	withSite(t, func(old *testSite) {
		other := &testSite{old.T, catalog.NewLocal(), newIdentity(t)}
		for name, s := range map[string]*testSite{"old": old, "other": other} {
			_, err := s.local.Propose(t.Context(), catalog.NameCluster{ID: name})
			s.must(err)
		}
		a, _, _, _ := old.encrypted()
		a.stop()
		_, _, id, _ := other.encrypted()
		moved := other.add("moved")
		moved.dir = a.dir
		if st := moved.start().Status(); st.Current != id || st.Generations != 1 || st.Problem != nil {
			t.Fatalf("%+v", st)
		}
	})
}

// "redoubt node alone" renames the cluster. Here its catalog is also too old to have the keys.
func TestANodeThatGoesOnAloneKeepsItsKeys(t *testing.T) {
	withSite(t, func(old *testSite) {
		alone := &testSite{old.T, catalog.NewLocal(), old.recovery}
		for name, s := range map[string]*testSite{"old": old, "alone": alone} {
			_, err := s.local.Propose(t.Context(), catalog.NameCluster{ID: name})
			s.must(err)
		}
		a, _, id, key := old.encrypted()
		a.stop()
		old.must(KeepForNextCluster(a.dir))
		survivor := alone.add("a")
		survivor.dir = a.dir
		alone.hasKey(survivor.start(), id, key)
		alone.hasKey(alone.add("new").start(), id, key)
	})
}

func FuzzStoredRing(f *testing.F) {
	id, key := newIdentity(f), secret.NewKey()
	d, err := opened{secrets: contents{Recovery: id.Recipient()}}.withKeys([]secret.Key{key}).seal(catalog.NewLocal().Catalog())
	if err != nil {
		f.Fatal(err)
	}
	f.Add(d.Body)
	f.Fuzz(func(t *testing.T, body []byte) {
		if s, _ := ringTable.Decode(catalog.Document{Body: body}); s != nil {
			if o, err := s.unwrap(id); err == nil && o.secrets.Keys[len(o.IDs)-1] != key {
				t.Fatal("opened a key that was never sealed")
			}
		}
	})
}
