package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"

	"github.com/redoubt-dr/redoubt"
)

const (
	probePrefix = "probe/"
	probeLock   = 10 * time.Minute
)

// Probe proves that the server enforces Object Lock, and that the credentials allow everything
// that an archive needs. Some servers accept locks and ignore them, so it tries to delete an object
// of its own and to shorten its lock. That object stays until a later collection.
func (b *s3Bucket) Probe(ctx context.Context) error {
	name, content := probePrefix+randomHex(16), []byte("Redoubt tests Object Lock with this object.\n")
	if err := b.list(ctx, name, func(listed) error { return nil }); err != nil {
		return err
	}
	if err := b.checkClock(); err != nil {
		return err
	}
	until := wholeSecond(time.Now().Add(maxSkew + probeLock))
	o, err := b.put(ctx, name, content, until.Add(-time.Minute))
	if err != nil {
		return err
	}
	if has, err := b.lockedUntil(ctx, o); err != nil || has.IsZero() {
		return cmp.Or(err, b.unsafe("the server ignored the lock of a new object", lockHint))
	}
	for _, step := range []struct {
		failure string
		mustRun bool
		run     func() error
	}{
		{"did not extend a lock", true, func() error { return b.setLock(ctx, o, minio.Compliance, until, false) }},
		{"shortened a lock", false, func() error { return b.setLock(ctx, o, minio.Compliance, until.Add(-2*time.Minute), false) }},
		{"shortened a lock for an administrator", false, func() error { return b.setLock(ctx, o, minio.Compliance, until.Add(-2*time.Minute), true) }},
		{"changed a lock to governance mode", false, func() error { return b.setLock(ctx, o, minio.Governance, until, true) }},
		{"deleted a locked version", false, func() error { return b.remove(ctx, o, false) }},
		{"deleted a locked version for an administrator", false, func() error { return b.remove(ctx, o, true) }},
		{"lost a locked version when it was overwritten", true, func() error { return b.overwrite(ctx, name) }},
	} {
		// Servers refuse with different codes, so the state of the object decides.
		if err := step.run(); err != nil && (step.mustRun || errors.Is(err, redoubt.ErrUnavailable)) {
			return err
		}
		has, lockErr := b.lockedUntil(ctx, o)
		data, err := b.get(ctx, o, 1, int64(len(content)-1))
		if err = cmp.Or(err, lockErr); err != nil && !errors.Is(err, errDamaged) {
			return err
		}
		if has.Before(until) || !bytes.Equal(data, content[1:]) {
			return b.unsafe("Object Lock is not enforced: the server "+step.failure, "upgrade the server, or use another one that enforces Object Lock in compliance mode")
		}
	}
	return b.checkLifecycle(ctx, name)
}

// overwrite puts an unlocked version on top of an object, and deletes it again. This shows that the
// locked version was kept because of its lock, and not for lack of permission.
func (b *s3Bucket) overwrite(ctx context.Context, name string) error {
	o, err := b.put(ctx, name, []byte("overwritten\n"), time.Time{})
	if err != nil {
		return err
	}
	if removed, err := b.removeExpired(ctx, listed{object: o}); removed || err != nil {
		return err
	}
	// The bucket's default retention has locked it, so a version that does not exist tests the permission.
	if err := b.remove(ctx, object{Name: name + "-absent", Version: o.Version}, false); !errors.Is(err, errMissing) {
		return err
	}
	return nil
}

// archivePrefix matches the prefixes of rules that select the keys or the data of an archive.
var archivePrefix = regexp.MustCompile(`^(keys|[0-9a-f]{16})(/|$)`)

// checkLifecycle looks for rules that would hide or delete objects, or make them unreadable. The
// permission to read the rules is optional; without it, the named object shows whether it will expire.
func (b *s3Bucket) checkLifecycle(ctx context.Context, name string) error {
	expires := func(rule string) error {
		return &redoubt.Error{Op: "use the bucket", Object: b.url, Err: redoubt.NewRemoteError(fmt.Sprintf("the lifecycle rule %q expires the archive's objects", rule), ErrExpiring),
			Hint: "remove the rule, or limit it to another prefix; new points share old objects, and Redoubt itself deletes what is no longer needed"}
	}
	var config *lifecycle.Configuration
	err := b.do(ctx, "read the lifecycle rules of", "s3:GetLifecycleConfiguration", func() (err error) {
		config, err = b.s3.GetBucketLifecycle(ctx, b.name)
		return err
	})
	if errors.Is(err, redoubt.ErrDenied) {
		if info, _ := b.s3.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{}); !info.Expiration.IsZero() {
			return expires(info.ExpirationRuleID)
		}
	}
	if err != nil {
		return ctx.Err()
	}
	for _, r := range config.Rules {
		prefix := cmp.Or(r.Prefix, r.RuleFilter.Prefix, r.RuleFilter.And.Prefix)
		rest, inside := strings.CutPrefix(prefix, b.prefix)
		selects := strings.HasPrefix(b.prefix, prefix) || inside && archivePrefix.MatchString(rest)
		needsTag := !r.RuleFilter.Tag.IsEmpty() || len(r.RuleFilter.And.Tags) > 0
		switch {
		case r.Status != "Enabled" || !selects || needsTag:
		case !r.Expiration.IsDaysNull() || !r.Expiration.IsDateNull():
			return expires(r.ID)
		case isCold(r.Transition.StorageClass) || isCold(r.NoncurrentVersionTransition.StorageClass):
			return b.unsafe(fmt.Sprintf("the lifecycle rule %q moves objects to a storage class that cannot be read directly", r.ID), coldHint)
		}
	}
	return nil
}
