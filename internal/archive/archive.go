package archive

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/target/cache"
)

const (
	// header starts every object. Its last byte is the version of the format.
	header = "RDBTARC\x01"
	// maxBlob limits a blob, both as stored and after decompression.
	maxBlob = 16 << 20
	// maxCandidates is how many of the oldest versions of a name are tried.
	maxCandidates = 16
)

// An Archive is the points in a bucket that share one key. It may be used concurrently.
type Archive struct {
	bucket            *Bucket
	key               secret.Key
	nameKey, blockKey secret.Key
	id                string // the first part of its objects' names
	encoder           *zstd.Encoder
	decoder           *zstd.Decoder
	manifests         *cache.Cache[object, *manifest]
	compared          *cache.Cache[object, bool] // the results of comparePack

	keyMu     waitlock.Mutex
	keyFor    string    // the recipient whose key file was last locked
	keyLocked time.Time // the end of that lock
}

// New returns the archive that has this key. It sends no request.
func New(b *Bucket, key secret.Key) *Archive {
	a := &Archive{bucket: b, key: key, nameKey: key.Derive("archive names"), blockKey: key.Derive("archive blocks"), id: archiveID(key),
		manifests: cache.New[object, *manifest](64 << 20), compared: cache.New[object, bool](64 << 20)}
	// Both fail only for invalid options.
	a.encoder, _ = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(2), zstd.WithWindowSize(1<<17), zstd.WithEncoderCRC(false))
	a.decoder, _ = zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxBlob))
	return a
}

func archiveID(key secret.Key) string { return tag(key.Derive("archive names"), "archive") }

// tagLength is the length of a result of tag.
const tagLength = 16

// tag returns a keyed hash for use in a name.
func tag(key secret.Key, text string) string {
	sum := keyedHash(key, []byte(text))
	return hex.EncodeToString(sum[:tagLength/2])
}

// tagged reports whether a name ends in the tag of its other characters.
func tagged(key secret.Key, name string) bool {
	n := len(name) - tagLength
	return n > 0 && hmac.Equal([]byte(name[n:]), []byte(tag(key, name[:n])))
}

// A digest is the first half of an HMAC-SHA-256.
type digest [16]byte

func keyedHash(key secret.Key, data []byte) digest {
	mac := hmac.New(sha256.New, key[:])
	mac.Write(data)
	return digest(mac.Sum(nil))
}

func randomHex(length int) string {
	b := make([]byte, length/2)
	_, _ = rand.Read(b) // never fails
	return hex.EncodeToString(b)
}

// wholeSecond rounds the end of a lock up, because requests carry no fractions of a second.
func wholeSecond(t time.Time) time.Time { return t.Add(time.Second - 1).Truncate(time.Second).UTC() }

// objectKey returns the key for the blobs of one object.
func (a *Archive) objectKey(name string) secret.Key { return a.key.Derive("archive object " + name) }

// appendBlob compresses and encrypts data, and appends it to an object. The blob can be opened only
// at this offset.
func (a *Archive) appendBlob(to []byte, key secret.Key, data []byte) []byte {
	b := a.encoder.EncodeAll(data, make([]byte, 0, len(data)+32))
	return append(to, key.Seal(b, fmt.Sprint(len(to)))...)
}

func (a *Archive) openBlob(key secret.Key, off uint32, blob []byte) ([]byte, error) {
	b, err := key.Open(blob, fmt.Sprint(off))
	if err == nil {
		b, err = a.decoder.DecodeAll(b, nil)
	}
	if err != nil {
		return nil, damaged("the data at offset %d fails authentication", off)
	}
	return b, nil
}

// An original is a name that the archive gave to an object, with its oldest versions, oldest first.
type original struct {
	name     string
	versions []listed
}

// originals lists the names under a prefix that carry the tag of key. It also reports whether there
// are any others.
func (b *Bucket) originals(ctx context.Context, prefix string, key secret.Key) (all []original, others bool, err error) {
	err = b.list(ctx, prefix, func(v listed) error {
		if !tagged(key, v.Name) {
			others = true
			return nil
		}
		if len(all) == 0 || all[len(all)-1].name != v.Name {
			all = append(all, original{name: v.Name})
		}
		if o := &all[len(all)-1]; !v.marker && v.size > int64(len(header)) && v.size <= maxBlob {
			o.versions = slices.Insert(o.versions[:min(len(o.versions), maxCandidates-1)], 0, v)
		}
		return nil
	})
	return all, others, err
}

// authentic calls try for each version until one succeeds. Junk can fail in many ways, for example
// by needing a key of the server, so only an interruption ends the search.
func (o original) authentic(try func(listed) error) error {
	var refusal error
	for _, v := range o.versions {
		err := try(v)
		if err == nil || interrupted(err) {
			return err
		}
		if !errors.Is(err, redoubt.ErrCorrupt) {
			refusal = cmp.Or(refusal, err)
		}
	}
	return cmp.Or(refusal, damaged("%s has no authentic version", o.name))
}
