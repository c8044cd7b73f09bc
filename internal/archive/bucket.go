package archive

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	parallelRequests = 16
	listPage         = 1000             // versions in one page of a listing, the most that S3 returns
	maxSkew          = 15 * time.Minute // as for S3's signatures
	noVersion        = "null"           // the version ID where no versions are kept
)

// A Bucket is where archives are stored: an S3 bucket, the part of one under a prefix, or a folder.
// It may be used concurrently.
type Bucket struct {
	*endpoint
	backend
	substitutes sync.Map // for an object that could not be read, the version that was read instead
}

// A backend stores objects. The methods of s3Bucket describe the contract.
type backend interface {
	Probe(ctx context.Context) error
	put(ctx context.Context, name string, data []byte, until time.Time) (object, error)
	get(ctx context.Context, o object, off, size int64) ([]byte, error)
	list(ctx context.Context, prefix string, fn func(listed) error) error
	lockedUntil(ctx context.Context, o object) (time.Time, error)
	extend(ctx context.Context, o object, until time.Time) error
	removeExpired(ctx context.Context, v listed) (bool, error)
	findArchives(ctx context.Context) (urls []string)
}

// An endpoint is what all backends need: an address, a clock, and a way to repeat requests.
type endpoint struct {
	url      string
	attempts int
	retryFor time.Duration
	retrying func(error)  // may be nil
	skew     atomic.Int64 // how far the server's clock is ahead, in nanoseconds
}

// object is one version of an object. Its name excludes the bucket's prefix.
type object struct {
	Name    string `json:"name"`
	Version string `json:"version"`
	ETag    string `json:"etag,omitempty"` // as the storage reported it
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
func (b *Bucket) Close() {
	if s, ok := b.backend.(*s3Bucket); ok {
		s.transport.CloseIdleConnections()
	}
}

// RetryFor makes each request outlast an outage of the given length, instead of counting attempts.
// report is called, possibly concurrently, before each repetition. No request may be running.
func (b *Bucket) RetryFor(d time.Duration, report func(error)) {
	b.attempts, b.retryFor, b.retrying = 1, d, report
}

// now returns the earlier of this computer's time and the server's.
func (b *endpoint) now() time.Time { return time.Now().Add(min(0, time.Duration(b.skew.Load()))) }

// checkClock fails if the server's last response had a very different time. Locks cannot be
// shortened, so they must not be computed from a wrong clock.
func (b *endpoint) checkClock() error {
	if skew := time.Duration(b.skew.Load()).Abs(); skew > maxSkew {
		return &redoubt.Error{Op: "use the bucket", Object: b.url, Hint: clockHint,
			Err: fmt.Errorf("the clocks of this computer and the server differ by %s: %w", skew.Round(time.Minute), redoubt.ErrState)}
	}
	return nil
}

// attemptLimit is the key of a context value that overrides how often a request is tried.
type attemptLimit struct{}

// do repeats a request while it fails for a reason that may pass. permission names the S3 action.
func (b *endpoint) do(ctx context.Context, op, permission string, request func() error) error {
	delay := backoff.Delay{Min: 100 * time.Millisecond, Max: 8 * time.Second}
	attempts, deadline := b.attempts, time.Now().Add(b.retryFor)
	if n, ok := ctx.Value(attemptLimit{}).(int); ok {
		attempts, deadline = n, time.Time{}
	}
	for attempt := 1; ; attempt++ {
		err := request()
		switch {
		case ctx.Err() != nil: // minio-go ends a cancelled listing without an error
			return ctx.Err()
		case err == nil:
			return nil
		case attempt >= attempts && !time.Now().Before(deadline), !temporary(err):
			return b.explain(op, permission, err)
		case b.retrying != nil:
			b.retrying(b.explain(op, permission, err))
		}
		d := delay.Next()
		if uptime.Sleep(ctx, d/2+rand.N(d/2)) != nil {
			return ctx.Err()
		}
	}
}

// read passes a range of an object to open, which must authenticate it. If the named version fails,
// any other version of the name will do, because copying a bucket changes all version IDs.
func (b *Bucket) read(ctx context.Context, o object, off, size int64, open func([]byte) error) error {
	try := func(v object) error {
		data, err := b.get(ctx, v, off, size)
		if err == nil {
			err = open(data)
		}
		return err
	}
	known := o
	if v, ok := b.substitutes.Load(o); ok {
		known = v.(object)
	}
	failure := try(known)
	if failure == nil || interrupted(failure) || IsFolder(b.url) {
		return failure
	}
	var oldest []object
	err := b.list(ctx, o.Name, func(v listed) error {
		if v.Name == o.Name && !v.marker {
			oldest = slices.Insert(oldest[:min(len(oldest), maxCandidates-1)], 0, v.object)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, v := range oldest {
		switch err := try(v); {
		case err == nil:
			b.substitutes.Store(o, v)
			return nil
		case interrupted(err):
			return err
		case errors.Is(failure, errMissing):
			failure = err
		}
	}
	return failure
}
