package archiver

import (
	"context"
	"crypto/subtle"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/archive"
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
