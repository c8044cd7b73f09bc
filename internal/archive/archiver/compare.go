package archiver

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Export returns the request that would set up the archive again, without secrets, or nil if there is no archive.
func (a *Archiver) Export() (*adminv1.SetArchiveRequest, error) {
	s, err := a.readSettings()
	if err != nil || !s.Value.active() {
		return nil, err
	}
	return s.Value.request(), nil
}

func (s *settings) request() *adminv1.SetArchiveRequest {
	return &adminv1.SetArchiveRequest{Url: s.URL, Region: s.Region, Ca: s.CA, Addressing: s.Addressing, StorageClass: s.StorageClass,
		MaxKeep: durationpb.New(s.MaxKeep), VerifyEvery: durationpb.New(s.VerifyEvery), Rate: uint64(s.Rate)}
}

// Check fails if Set would fail before it contacts the bucket. It reports whether the request would
// change the credentials, and nothing else.
func (a *Archiver) Check(ctx context.Context, r *adminv1.SetArchiveRequest) (secretsDiffer bool, _ error) {
	if _, err := a.o.Keys.Recovery(); err != nil {
		return false, err
	}
	old, err := a.readSettings()
	if err != nil {
		return false, err
	}
	s, err := changed(old.Value, r)
	if err != nil {
		return false, err
	}
	want, err := a.credentials(&old.Value, &s, r)
	if err != nil {
		return false, err
	}
	c, err := a.connect(s, secrets{Credentials: want}, 1)
	if err != nil {
		return false, err
	}
	c.bucket.Close()
	if !old.Value.active() || !proto.Equal(s.request(), old.Value.request()) {
		return false, nil
	}
	has, err := a.unseal(&old.Value)
	text := func(c archive.Credentials) []byte {
		return fmt.Appendf(nil, "%q %q %q", c.AccessKey, c.SecretKey, c.SessionToken)
	}
	return err == nil && subtle.ConstantTimeCompare(text(want), text(has.Credentials)) == 0, err
}

// Losses returns a clause for each way in which a request would weaken the site's archive. It
// returns none if Set would refuse the request's values.
func (a *Archiver) Losses(r *adminv1.SetArchiveRequest) (losses []string) {
	entry, _ := a.readSettings() // Set reports the error.
	old := &entry.Value
	s, err := changed(*old, r)
	if err != nil || !old.active() {
		return nil
	}
	has, err := a.unseal(old)
	otherKey := len(r.GetArchiveKey()) > 0 && (err != nil || subtle.ConstantTimeCompare(r.GetArchiveKey(), has.Key[:]) == 0)
	if s.URL != old.URL || otherKey {
		losses = append(losses, "the archive in "+old.URL+" gets no more points, and its locks are not extended")
	}
	if s.MaxKeep < old.MaxKeep {
		losses = append(losses, fmt.Sprintf("the longest lock falls from %s to %s", timeline.FormatSpan(old.MaxKeep), timeline.FormatSpan(s.MaxKeep)))
	}
	if old.VerifyEvery != 0 && s.VerifyEvery == 0 {
		losses = append(losses, "archived points are no longer verified")
	} else if old.VerifyEvery != 0 && s.VerifyEvery > old.VerifyEvery {
		losses = append(losses, "archived points are verified only every "+timeline.FormatSpan(s.VerifyEvery))
	}
	return losses
}

// Probe tests the bucket and the credentials of a request, as Set would. It changes no settings.
func (a *Archiver) Probe(ctx context.Context, r *adminv1.SetArchiveRequest) error {
	old, err := a.readSettings()
	if err != nil {
		return err
	}
	s, err := changed(old.Value, r)
	if err != nil || s.URL == old.Value.URL && r.GetKeepCredentials() {
		return err
	}
	credentials, err := a.credentials(&old.Value, &s, r)
	if err != nil {
		return err
	}
	c, err := a.connect(s, secrets{Credentials: credentials}, setupAttempts)
	if err != nil {
		return err
	}
	defer c.bucket.Close()
	if _, err := c.bucket.Prepare(ctx); err != nil {
		return err
	}
	if err := c.bucket.Probe(ctx); !errors.Is(err, archive.ErrExpiring) || s.URL != old.Value.URL {
		return err
	}
	return nil
}
