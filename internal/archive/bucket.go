package archive

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	parallelRequests = 16
	listPage         = 1000             // versions in one page of a listing, the most that S3 returns
	maxSkew          = 15 * time.Minute // as for S3's signatures
)

// A Bucket is an S3 bucket, or the part of one under a prefix. It may be used concurrently.
type Bucket struct {
	s3                *minio.Core
	transport         *http.Transport
	url, name, prefix string
	attempts          int
	skew              atomic.Int64 // how far the server's clock is ahead, in nanoseconds
}

// object is one version of an object. Its name excludes the bucket's prefix.
type object struct {
	Name    string `json:"name"`
	Version string `json:"version"`
}

// listed is an entry of a listing.
type listed struct {
	object
	size         int64
	marker, cold bool
}

// String returns the bucket's URL.
func (b *Bucket) String() string { return b.url }

// Close closes idle connections.
func (b *Bucket) Close() { b.transport.CloseIdleConnections() }

// now returns the earlier of this computer's time and the server's.
func (b *Bucket) now() time.Time { return time.Now().Add(min(0, time.Duration(b.skew.Load()))) }

// checkClock fails if the server's last response had a very different time. Locks cannot be
// shortened, so they must not be computed from a wrong clock.
func (b *Bucket) checkClock() error {
	if skew := time.Duration(b.skew.Load()).Abs(); skew > maxSkew {
		return &redoubt.Error{Op: "use the bucket", Object: b.url, Hint: clockHint,
			Err: fmt.Errorf("the clocks of this computer and the server differ by %s: %w", skew.Round(time.Minute), redoubt.ErrState)}
	}
	return nil
}

// do repeats a request while it fails for a reason that may pass. permission names the S3 action.
func (b *Bucket) do(ctx context.Context, op, permission string, request func() error) error {
	delay := backoff.Delay{Min: 100 * time.Millisecond, Max: 8 * time.Second}
	for attempt := 1; ; attempt++ {
		err := request()
		switch {
		case ctx.Err() != nil: // minio-go ends a cancelled listing without an error
			return ctx.Err()
		case err == nil:
			return nil
		case attempt >= b.attempts || !temporary(err):
			return b.explain(op, permission, err)
		}
		d := delay.Next()
		if uptime.Sleep(ctx, d/2+rand.N(d/2)) != nil {
			return ctx.Err()
		}
	}
}

// put stores an object in one request, and locks it unless until is zero. If a response is lost,
// the earlier version stays in the bucket until it is collected.
func (b *Bucket) put(ctx context.Context, name string, data []byte, until time.Time) (object, error) {
	options := minio.PutObjectOptions{DisableContentSha256: true} // this turns off chunked signatures; the hash is passed below
	if !until.IsZero() {
		options.Mode, options.RetainUntilDate = minio.Compliance, until
	}
	sumMD5, sumSHA := md5.Sum(data), sha256.Sum256(data) // S3 requires Content-MD5 for a locked object
	o := object{Name: name}
	err := b.do(ctx, "write "+name+" to", "s3:PutObject and s3:PutObjectRetention", func() error {
		info, err := b.s3.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(data), int64(len(data)),
			base64.StdEncoding.EncodeToString(sumMD5[:]), hex.EncodeToString(sumSHA[:]), options)
		o.Version = info.VersionID
		return err
	})
	if err == nil && (o.Version == "" || o.Version == "null") {
		err = b.unsafe("the bucket does not keep versions", lockHint)
	}
	return o, err
}

// get reads a range of a version.
func (b *Bucket) get(ctx context.Context, o object, off, size int64) ([]byte, error) {
	options := minio.GetObjectOptions{VersionID: o.Version}
	if err := options.SetRange(off, off+size-1); err != nil {
		return nil, err
	}
	data := make([]byte, size)
	return data, b.do(ctx, "read "+o.Name+" from", "s3:GetObject and s3:GetObjectVersion", func() error {
		body, info, _, err := b.s3.GetObject(ctx, b.name, b.prefix+o.Name, options)
		if err != nil {
			return err
		}
		defer func() { _ = body.Close() }() // it was only read
		if info.Size >= 0 && info.Size != size {
			return minio.ErrorResponse{StatusCode: http.StatusRequestedRangeNotSatisfiable, Code: "InvalidRange", Message: fmt.Sprintf("got %d bytes instead of %d", info.Size, size)}
		}
		_, err = io.ReadFull(body, data)
		return err
	})
}

// list calls fn for all versions and delete markers under a prefix, by name and then newest first.
func (b *Bucket) list(ctx context.Context, prefix string, fn func(listed) error) error {
	const op, permission = "list", "s3:ListBucketVersions"
	var failed error
	err := b.do(ctx, op, permission, func() error {
		started := false
		for v := range b.s3.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true, WithVersions: true, MaxKeys: listPage}) {
			switch {
			case v.Err != nil && !started:
				return v.Err
			case v.Err != nil: // the transport has already repeated the request
				failed = b.explain(op, permission, v.Err)
			default:
				failed = fn(listed{object{strings.TrimPrefix(v.Key, b.prefix), v.VersionID}, v.Size, v.IsDeleteMarker, isCold(v.StorageClass)})
			}
			if started = true; failed != nil {
				break
			}
		}
		return nil
	})
	return cmp.Or(err, failed)
}

// isCold reports whether objects of a storage class must be restored before they can be read.
func isCold(class string) bool { return class == "GLACIER" || class == "DEEP_ARCHIVE" }

// lockedUntil returns the end of a version's lock, or the zero time if it has none in compliance mode.
func (b *Bucket) lockedUntil(ctx context.Context, o object) (until time.Time, err error) {
	err = b.do(ctx, "read the lock of "+o.Name+" in", "s3:GetObjectRetention", func() error {
		mode, date, err := b.s3.GetObjectRetention(ctx, b.name, b.prefix+o.Name, o.Version)
		if err == nil && *mode == minio.Compliance && date != nil {
			until = *date
		}
		if code := minio.ToErrorResponse(err).Code; code == "NoSuchObjectLockConfiguration" || code == "ObjectLockConfigurationNotFoundError" {
			return nil
		}
		return err
	})
	return until, err
}

func (b *Bucket) setLock(ctx context.Context, o object, mode minio.RetentionMode, until time.Time, bypass bool) error {
	return b.do(ctx, "lock "+o.Name+" in", "s3:PutObjectRetention", func() error {
		return b.s3.PutObjectRetention(ctx, b.name, b.prefix+o.Name, minio.PutObjectRetentionOptions{VersionID: o.Version, Mode: &mode, RetainUntilDate: new(until.UTC()), GovernanceBypass: bypass})
	})
}

// extend makes a version's lock last at least until the given time.
func (b *Bucket) extend(ctx context.Context, o object, until time.Time) error {
	if has, err := b.lockedUntil(ctx, o); err != nil || !has.Before(until) {
		return err
	}
	err := b.setLock(ctx, o, minio.Compliance, until, false)
	if errors.Is(err, redoubt.ErrDenied) { // another writer may have just set a later time
		if has, _ := b.lockedUntil(ctx, o); !has.Before(until) {
			return nil
		}
	}
	return err
}

func (b *Bucket) remove(ctx context.Context, o object, bypass bool) error {
	return b.do(ctx, "delete "+o.Name+" from", "s3:DeleteObjectVersion", func() error {
		return b.s3.RemoveObject(ctx, b.name, b.prefix+o.Name, minio.RemoveObjectOptions{VersionID: o.Version, GovernanceBypass: bypass})
	})
}
