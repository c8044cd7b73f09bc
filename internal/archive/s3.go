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
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

// An s3Bucket is a backend in an S3 bucket, or in the part of one under a prefix.
type s3Bucket struct {
	*endpoint
	s3                  *minio.Core
	transport           *http.Transport
	name, prefix, class string
}

// put stores an object in one request, and locks it unless until is zero. If a response is lost,
// the earlier version stays in the bucket until it is collected.
func (b *s3Bucket) put(ctx context.Context, name string, data []byte, until time.Time) (object, error) {
	options := minio.PutObjectOptions{StorageClass: b.class, DisableContentSha256: true} // this turns off chunked signatures; the hash is passed below
	if !until.IsZero() {
		options.Mode, options.RetainUntilDate = minio.Compliance, until
	}
	sumMD5, sumSHA := md5.Sum(data), sha256.Sum256(data) // S3 requires Content-MD5 for a locked object
	o := object{Name: name}
	err := b.do(ctx, "write "+name+" to", "s3:PutObject and s3:PutObjectRetention, and kms:GenerateDataKey if the bucket uses KMS", func() error {
		info, err := b.s3.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(data), int64(len(data)),
			base64.StdEncoding.EncodeToString(sumMD5[:]), hex.EncodeToString(sumSHA[:]), options)
		o.Version, o.ETag = info.VersionID, strings.Trim(info.ETag, `"`)
		return err
	})
	if err == nil && (o.Version == "" || o.Version == noVersion) {
		err = b.unsafe("the bucket does not keep versions", lockHint)
	}
	return o, err
}

// get reads a range of a version.
func (b *s3Bucket) get(ctx context.Context, o object, off, size int64) ([]byte, error) {
	options := minio.GetObjectOptions{VersionID: o.Version}
	if err := options.SetRange(off, off+size-1); err != nil {
		return nil, err
	}
	data := make([]byte, size)
	return data, b.do(ctx, "read "+o.Name+" from", "s3:GetObject and s3:GetObjectVersion, and kms:Decrypt if the bucket uses KMS", func() error {
		body, info, _, err := b.s3.GetObject(ctx, b.name, b.prefix+o.Name, options)
		if err != nil {
			return unknownVersion(err)
		}
		defer func() { _ = body.Close() }() // it was only read
		if info.Size >= 0 && info.Size != size {
			return minio.ErrorResponse{StatusCode: http.StatusRequestedRangeNotSatisfiable, Code: "InvalidRange", Message: fmt.Sprintf("got %d bytes instead of %d", info.Size, size)}
		}
		_, err = io.ReadFull(body, data)
		return err
	})
}

// unknownVersion reports a version ID in the format of another server as a missing version.
func unknownVersion(err error) error {
	if r := minio.ToErrorResponse(err); r.Code == "InvalidArgument" {
		r.Code = "NoSuchVersion"
		return r
	}
	return err
}

// list calls fn for all versions and delete markers under a prefix, by name and then newest first.
func (b *s3Bucket) list(ctx context.Context, prefix string, fn func(listed) error) error {
	return b.listObjects(ctx, prefix, true, fn)
}

func (b *s3Bucket) listObjects(ctx context.Context, prefix string, versions bool, fn func(listed) error) error {
	const op, permission = "list", "s3:ListBucketVersions"
	var failed error
	err := b.do(ctx, op, permission, func() error {
		started := false
		for v := range b.s3.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true, WithVersions: versions, MaxKeys: listPage}) {
			switch {
			case versions && !started && minio.ToErrorResponse(v.Err).StatusCode == http.StatusNotImplemented:
				failed = b.listObjects(ctx, prefix, false, fn) // a server without versions can still hold a copy
				return nil
			case v.Err != nil && !started:
				return v.Err
			case v.Err != nil: // the transport has already repeated the request
				failed = b.explain(op, permission, v.Err)
			default:
				failed = fn(listed{object{strings.TrimPrefix(v.Key, b.prefix), v.VersionID, strings.Trim(v.ETag, `"`)}, v.Size, v.IsDeleteMarker, isCold(v.StorageClass)})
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
func (b *s3Bucket) lockedUntil(ctx context.Context, o object) (time.Time, error) {
	until, compliance, err := b.retention(ctx, o)
	if !compliance {
		until = time.Time{}
	}
	return until, err
}

// retention returns the end of a version's lock in either mode. The bucket's default retention may
// have set one in governance mode, which an administrator can lift.
func (b *s3Bucket) retention(ctx context.Context, o object) (until time.Time, compliance bool, err error) {
	err = b.do(ctx, "read the lock of "+o.Name+" in", "s3:GetObjectRetention", func() error {
		mode, date, err := b.s3.GetObjectRetention(ctx, b.name, b.prefix+o.Name, o.Version)
		if err == nil && date != nil {
			until, compliance = *date, *mode == minio.Compliance
		}
		if code := minio.ToErrorResponse(err).Code; code == "NoSuchObjectLockConfiguration" || code == "ObjectLockConfigurationNotFoundError" {
			return nil
		}
		return unknownVersion(err)
	})
	return until, compliance, err
}

func (b *s3Bucket) setLock(ctx context.Context, o object, mode minio.RetentionMode, until time.Time, bypass bool) error {
	return b.do(ctx, "lock "+o.Name+" in", "s3:PutObjectRetention", func() error {
		return b.s3.PutObjectRetention(ctx, b.name, b.prefix+o.Name, minio.PutObjectRetentionOptions{VersionID: o.Version, Mode: &mode, RetainUntilDate: new(until.UTC()), GovernanceBypass: bypass})
	})
}

// extend makes a version's lock last at least until the given time.
func (b *s3Bucket) extend(ctx context.Context, o object, until time.Time) error {
	has, compliance, err := b.retention(ctx, o)
	switch {
	case err != nil, compliance && !has.Before(until):
		return err
	case !compliance && has.After(b.now()): // only an administrator may change the mode, so the caller must write a new object
		return fmt.Errorf("%s is locked only in governance mode: %w", o.Name, errMissing)
	}
	if err = b.setLock(ctx, o, minio.Compliance, until, false); err != nil && !interrupted(err) { // another writer may have just set a later time
		if has, _ := b.lockedUntil(ctx, o); !has.Before(until) {
			return nil
		}
	}
	return err
}

func (b *s3Bucket) remove(ctx context.Context, o object, bypass bool) error {
	return b.do(ctx, "delete "+o.Name+" from", "s3:DeleteObjectVersion and s3:DeleteObject", func() error {
		return b.s3.RemoveObject(ctx, b.name, b.prefix+o.Name, minio.RemoveObjectOptions{VersionID: o.Version, GovernanceBypass: bypass})
	})
}

// removeExpired deletes a version unless it is locked, and reports whether it did.
func (b *s3Bucket) removeExpired(ctx context.Context, v listed) (bool, error) {
	locked := func() (bool, error) {
		if v.marker {
			return false, nil
		}
		until, _, err := b.retention(ctx, v.object)
		return !until.Before(b.now()), err
	}
	isLocked, err := locked()
	if err == nil && !isLocked {
		if err = b.remove(ctx, v.object, false); err != nil && !interrupted(err) {
			isLocked, _ = locked() // a writer may have just extended the lock
		}
	}
	if isLocked || errors.Is(err, errMissing) {
		return false, nil
	}
	return err == nil, err
}
