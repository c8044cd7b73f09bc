package archive

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/redoubt-dr/redoubt"
)

var (
	// ErrFull means that a quota or a lack of space prevents writing. Reading and deleting may still work.
	ErrFull = redoubt.NewRemoteError("the archive's storage is full", redoubt.ErrState)
	// ErrExpiring means that a lifecycle rule expires objects. Probe returns it only if Object Lock works.
	ErrExpiring = redoubt.NewRemoteError("the bucket expires objects", redoubt.ErrState)

	// errDamaged tells damage in the bucket apart from damage at a source.
	errDamaged = fmt.Errorf("the archive is damaged: %w", redoubt.ErrCorrupt)
	errMissing = fmt.Errorf("an object is missing, so %w", errDamaged)
)

const (
	fullHint    = "raise the quota or add space, and keep fewer points; expired points are deleted once a day"
	missingHint = "the point may have expired, or the storage has lost data or is an incomplete copy; try another point"
	clockHint   = "correct the clock of this computer or of the server, for example with NTP"
	lockHint    = "use a bucket with versioning and Object Lock; most servers can enable Object Lock only when a bucket is created"
	coldHint    = "remove the lifecycle rules that move objects to GLACIER or DEEP_ARCHIVE, and restore the objects that were moved"
)

func damaged(format string, args ...any) error {
	return fmt.Errorf("%s, so %w", fmt.Sprintf(format, args...), errDamaged)
}

// unsafe reports that the bucket would not protect an archive.
func (b *endpoint) unsafe(problem, hint string) error {
	return &redoubt.Error{Op: "use the bucket", Object: b.url, Err: redoubt.NewRemoteError(problem, redoubt.ErrState), Hint: hint}
}

// interrupted reports whether a request failed for a reason that says nothing about its object.
func interrupted(err error) bool {
	return errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

func untrusted(err error) bool {
	_, ok := errors.AsType[*tls.CertificateVerificationError](err)
	return ok
}

// isFull recognises the responses of several servers, because S3 itself has no quotas.
func isFull(r minio.ErrorResponse) bool {
	return r.StatusCode == http.StatusInsufficientStorage || strings.HasSuffix(r.Code, "QuotaExceeded")
}

// temporary reports whether a request that failed with err may succeed when it is repeated.
func temporary(err error) bool {
	if explained, ok := errors.AsType[*redoubt.Error](err); ok {
		return errors.Is(explained, redoubt.ErrUnavailable)
	}
	r := minio.ToErrorResponse(err)
	switch r.StatusCode {
	case 0:
		return !untrusted(err) && !errors.Is(err, http.ErrSchemeMismatch)
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	}
	return r.StatusCode >= 500 || slices.Contains([]string{"RequestTimeout", "SlowDown", "BadDigest", "IncompleteBody", "XAmzContentSHA256Mismatch", "OperationAborted"}, r.Code)
}

// explain turns the error of a request into a condition and a hint.
func (b *endpoint) explain(op, permission string, err error) error {
	if explained, ok := errors.AsType[*redoubt.Error](err); ok {
		return explained
	}
	r := minio.ToErrorResponse(err)
	text := err.Error()
	if r.Code != "" {
		text = fmt.Sprintf("%s (%s)", strings.TrimSuffix(text, "."), r.Code)
	}
	is := func(codes ...string) bool { return slices.Contains(codes, r.Code) }
	lower := strings.ToLower(strings.ReplaceAll(text, " ", ""))
	condition, hint := redoubt.ErrUnavailable, "check the bucket's URL, the network and the server, and try again"
	switch {
	case untrusted(err):
		condition, hint = redoubt.ErrDenied, "if the server has a private certificate authority, give its certificate with --ca"
	case isFull(r):
		condition, hint = ErrFull, fullHint
	case is("InvalidStorageClass"):
		condition, hint = redoubt.ErrInvalid, "give --storage-class a class that the server offers, such as STANDARD"
	case is("NoSuchBucket"):
		condition, hint = redoubt.ErrNotFound, "check the bucket's name, which follows the host in the URL, and whether the provider needs --addressing host; a new bucket must be created with Object Lock"
	case is("NoSuchKey", "NoSuchVersion"):
		condition, hint = errMissing, missingHint
	case is("InvalidRange"):
		condition, hint = errDamaged, "try another point"
	case is("InvalidObjectState"):
		condition, hint = redoubt.ErrState, coldHint
	case is("RequestTimeTooSkewed"), r.StatusCode == http.StatusForbidden && b.checkClock() != nil:
		condition, hint = redoubt.ErrState, clockHint
	case is("InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken"):
		condition, hint = redoubt.ErrDenied, "check the access key, the secret key and the session token"
	case is("AuthorizationHeaderMalformed", "InvalidRegion", "PermanentRedirect", "IllegalLocationConstraintException"):
		condition, hint = redoubt.ErrInvalid, "use the endpoint of the bucket's region, and --region "+cmp.Or(r.Region, "REGION")
	case r.StatusCode == http.StatusForbidden:
		condition, hint = redoubt.ErrDenied, "check that the credentials are allowed "+permission+", and that no storage cap of the account is reached"
	case r.StatusCode == http.StatusNotImplemented, r.StatusCode/100 == 4 && (strings.Contains(lower, "objectlock") || is("InvalidRequest", "InvalidBucketState")):
		condition, hint = redoubt.ErrState, lockHint
	case !temporary(err):
		condition = redoubt.ErrInvalid
	}
	return &redoubt.Error{Op: op, Object: b.url, Err: redoubt.NewRemoteError(redoubt.Clip(text, 500), condition), Hint: hint}
}
