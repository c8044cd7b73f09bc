package archive

import (
	"cmp"
	"context"
	"crypto/hmac"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

const keyPrefix = "keys/"

// keyNameKey authenticates the names of the key files for one recovery key.
func keyNameKey(r secret.Recipient) secret.Key { return r.Proof.Derive("archive key names") }

// Keys returns the keys of all archives in a bucket that a recovery key opens. There are several if
// a site was rebuilt, or if sites share the bucket and the recovery key.
func Keys(ctx context.Context, b *Bucket, id secret.Identity) ([]secret.Key, error) {
	files, others, err := b.originals(ctx, keyPrefix, keyNameKey(id.Recipient()))
	if err != nil {
		return nil, err
	}
	var keys []secret.Key
	var damage error
	for _, f := range files {
		err := f.authentic(func(v listed) error {
			file, err := b.get(ctx, v.object, 0, v.size)
			if err != nil {
				return err
			}
			key, err := openKeyFile(id, v.Name, file)
			if err == nil && !slices.Contains(keys, key) {
				keys = append(keys, key)
			}
			return err
		})
		if damage = cmp.Or(damage, err); interrupted(err) {
			return nil, err
		}
	}
	failure := &redoubt.Error{Op: "open the archive in", Object: b.url}
	switch {
	case len(keys) > 0:
		return keys, nil
	case damage != nil:
		failure.Err, failure.Hint = damage, cmp.Or(redoubt.Hint(damage), "try another recovery key of the site, if it was rotated")
	case others:
		failure.Err = fmt.Errorf("the recovery key with the fingerprint %s does not open it: %w", id.Recipient().Fingerprint(), secret.ErrWrongKey)
		failure.Hint = "use the recovery key of the site that wrote the archive; if the key was rotated, try the newer and the older one"
	default:
		failure.Err, failure.Hint = fmt.Errorf("there is no archive: %w", redoubt.ErrNotFound), b.searchHint(ctx)
	}
	return nil, failure
}

// HasOtherKeys reports whether a bucket has key files for other recovery keys than r.
func (b *Bucket) HasOtherKeys(ctx context.Context, r secret.Recipient) (bool, error) {
	_, others, err := b.originals(ctx, keyPrefix, keyNameKey(r))
	return others, err
}

// HasArchive reports whether a bucket has key files of the archive with this key.
func (b *Bucket) HasArchive(ctx context.Context, key secret.Key) (found bool, _ error) {
	err := b.list(ctx, keyPrefix+archiveID(key), func(listed) error { found = true; return nil })
	return found, err
}

// keyFileSum lets the site, which cannot unwrap a key file, recognise its own.
func keyFileSum(key secret.Key, name string, body []byte) []byte {
	sum := keyedHash(key.Derive("archive key file "+name), body)
	return sum[:]
}

// splitKeyFile returns a key file without its checksum, and the checksum.
func splitKeyFile(file []byte) (body, sum []byte) {
	n := max(0, len(file)-len(digest{}))
	return file[:n], file[n:]
}

func openKeyFile(id secret.Identity, name string, file []byte) (secret.Key, error) {
	body, sum := splitKeyFile(file)
	key, err := id.Unwrap(body[min(len(header), len(body)):])
	if err != nil || !hmac.Equal(sum, keyFileSum(key, name, body)) {
		return secret.Key{}, errDamaged
	}
	return key, nil
}

// StoreKey makes sure that a recovery key opens the archive for as long as any point is locked.
// Write does so too; call it when the recovery key has been rotated.
func (a *Archive) StoreKey(ctx context.Context, r secret.Recipient) error {
	return a.storeKey(ctx, r, wholeSecond(time.Now().Add(maxSkew)))
}

func (a *Archive) storeKey(ctx context.Context, r secret.Recipient, until time.Time) error {
	a.keyMu.Lock()
	defer a.keyMu.Unlock()
	if a.keyFor == r.Public && !a.keyLocked.Before(until) {
		// The points need not be listed again, but the file may be gone, and nothing can be read without it.
		return a.lockKeyFile(ctx, r, a.keyLocked)
	}
	until, err := a.lastLock(ctx, until)
	if err != nil {
		return err
	}
	if err := a.lockKeyFile(ctx, r, until); err != nil {
		return err
	}
	a.keyFor, a.keyLocked = r.Public, until
	return nil
}

// lastLock returns the end of the longest lock of any point, or until if that is later.
func (a *Archive) lastLock(ctx context.Context, until time.Time) (time.Time, error) {
	points, _, err := a.bucket.originals(ctx, a.pointPrefix(""), a.nameKey)
	for _, p := range points {
		if end := p.until(); end.After(until) {
			until = end
		}
	}
	return until, cmp.Or(err, a.bucket.checkClock())
}

// lockKeyFile extends the lock of the recipient's key file, or writes one.
func (a *Archive) lockKeyFile(ctx context.Context, r secret.Recipient, until time.Time) error {
	files, _, err := a.bucket.originals(ctx, keyPrefix+a.id, keyNameKey(r))
	if err != nil {
		return err
	}
	for _, f := range files {
		var found object
		err := f.authentic(func(v listed) error {
			file, err := a.bucket.get(ctx, v.object, 0, v.size)
			if err != nil {
				return err
			}
			if body, sum := splitKeyFile(file); !hmac.Equal(sum, keyFileSum(a.key, v.Name, body)) {
				return errDamaged
			}
			found = v.object
			return nil
		})
		if interrupted(err) {
			return err
		}
		if err != nil {
			continue
		}
		if err := a.bucket.extend(ctx, found, until); !errors.Is(err, errMissing) {
			return err
		}
	}
	wrapped, err := r.Wrap(a.key)
	if err != nil {
		return err
	}
	name := keyPrefix + a.id + "-" + randomHex(16) + "-"
	name += tag(keyNameKey(r), name)
	body := append([]byte(header), wrapped...)
	_, err = a.bucket.put(ctx, name, append(body, keyFileSum(a.key, name, body)...), until)
	return err
}
