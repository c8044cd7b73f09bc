package archiver

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

const (
	maxEarlier = 256
	// keyTimeout bounds the wait for the bucket while an operator verifies a recovery key.
	keyTimeout = 15 * time.Second
)

// earlierTable lists the archives that the site has left, newest first.
var earlierTable = document.Versioned[[]earlier]("archive-earlier" + catalog.SecretSuffix)

// An earlier archive gets no new recovery keys, because the site has forgotten its credentials.
type earlier struct {
	ID       string `json:"id"`
	URL      string `json:"url"`
	Sealed   []byte `json:"sealed"`   // as in settings, with only the key
	Recovery string `json:"recovery"` // the fingerprint of the last recovery key that opens it

	key secret.Key
}

// knownArchives returns the archive of the settings, if any, and then the earlier ones.
func (a *Archiver) knownArchives(s *settings) ([]earlier, error) {
	all, err := earlierTable.Value(a.o.Cluster.Catalog(), single)
	if s.ID != "" {
		u, _ := a.readUpkeep(s) // Health reports the document.
		all = slices.Insert(all, 0, earlier{ID: s.ID, URL: s.URL, Sealed: s.Sealed, Recovery: u.Recovery})
	}
	for i := 0; i < len(all) && err == nil; i++ {
		var x secrets
		x, err = a.unseal(&settings{URL: all[i].URL, Sealed: all[i].Sealed})
		all[i].key = x.Key
	}
	return all, err
}

// chooseArchive returns the archive of the given key, otherwise a known one that is in the bucket
// under whatever address, otherwise a new one. Only a known one has a URL.
func chooseArchive(ctx context.Context, b *archive.Bucket, url string, known []earlier, given []byte) (earlier, error) {
	if len(given) != 0 {
		if len(given) != len(secret.Key{}) {
			return earlier{}, &redoubt.Error{Op: "set up the archive", Err: fmt.Errorf("an archive key has %d bytes: %w", len(secret.Key{}), redoubt.ErrInvalid)}
		}
		if i := slices.IndexFunc(known, func(e earlier) bool { return e.key == secret.Key(given) }); i >= 0 {
			return known[i], nil
		}
		return earlier{ID: rand.Text(), key: secret.Key(given)}, nil
	}
	for _, e := range known {
		if e.URL == url {
			return e, nil
		}
		if found, err := b.HasArchive(ctx, e.key); found || err != nil {
			return e, err
		}
	}
	return earlier{ID: rand.Text(), key: secret.NewKey()}, nil
}

// leaveOthers returns the earlier archives of a site that moves to c. It lets the recovery key open
// the bucket's other archives, whose keys are given.
func (a *Archiver) leaveOthers(ctx context.Context, c *connection, own secret.Key, known []earlier, others [][]byte, r secret.Recipient) ([]earlier, error) {
	remove := func(key secret.Key) {
		known = slices.DeleteFunc(known, func(e earlier) bool { return e.key == key && e.URL == c.URL })
	}
	for _, key := range others {
		e, err := chooseArchive(ctx, c.bucket, c.URL, known, key)
		if err == nil {
			err = archive.New(c.bucket, e.key).StoreKey(ctx, r)
		}
		if err != nil {
			return nil, err
		}
		remove(e.key)
		known = slices.Insert(known, 0, earlier{ID: e.ID, URL: c.URL, Recovery: r.Fingerprint(), key: e.key})
	}
	remove(own)
	for i, e := range known {
		s := settings{URL: e.URL}
		if err := a.seal(&s, secrets{Key: e.key}); err != nil {
			return nil, err
		}
		known[i].Sealed = s.Sealed
	}
	return append([]earlier{}, known[:min(len(known), maxEarlier)]...), nil // A document must not be null.
}

// OldKeys returns a warning for each archive that the site no longer writes to, and that the
// recovery key with this fingerprint does not open.
func (a *Archiver) OldKeys(fingerprint string) (warnings []string) {
	s, _ := a.readSettings()
	known, err := a.knownArchives(&s.Value)
	if err != nil {
		warnings = append(warnings, "keep your earlier recovery keys, because the list of archives cannot be read: "+describe(err))
	}
	for i, e := range known {
		current := s.Value.active() && e.ID == s.Value.ID
		if e.Recovery == fingerprint || current && i == 0 {
			continue
		}
		text := fmt.Sprintf("keep the earlier recovery key %s for the archive in %s, which the site no longer uses and the key %s does not open", e.Recovery, e.URL, fingerprint)
		if current {
			text += ", unless that is only another address of " + s.Value.URL
		}
		warnings = append(warnings, text)
	}
	return warnings
}

// VerifyKey makes sure that the bucket has a key file for the site's recovery key. It returns the
// archive's URL, or "" if the site has none.
func (a *Archiver) VerifyKey(ctx context.Context) (url string, _ error) {
	s, err := a.readSettings()
	if err != nil || !s.Value.active() {
		return "", err
	}
	recipient, err := a.o.Keys.Recovery()
	if err != nil {
		return s.Value.URL, err
	}
	c, err := a.reconnect(&s.Value, setupAttempts)
	if err != nil {
		return s.Value.URL, err
	}
	defer c.bucket.Close()
	ctx, cancel := context.WithTimeout(ctx, keyTimeout)
	defer cancel()
	return c.URL, c.StoreKey(ctx, recipient)
}
