package archive

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/redoubt-dr/redoubt"
)

func TestRequestsGoToTheGivenAWSHost(t *testing.T) {
	var dialed atomic.Value
	b, err := Connect(Config{URL: "https://s3.eu-west-1.amazonaws.com/vault", Region: "eu-west-1", Attempts: 1, Credentials: Credentials{AccessKey: "a", SecretKey: "s"},
		Dial: func(_ context.Context, address string) (net.Conn, error) {
			dialed.Store(address)
			return nil, net.ErrClosed
		}})
	must(t, err)
	b.backend.(*s3Bucket).transport.Proxy = nil
	if err := b.Probe(t.Context()); err == nil || dialed.Load() != "vault.s3.eu-west-1.amazonaws.com:443" {
		t.Errorf("dialed %v: %v", dialed.Load(), err)
	}
}

func TestARefusalMentionsTheStorageCap(t *testing.T) {
	backblaze := minio.ErrorResponse{StatusCode: http.StatusForbidden, Code: "AccessDenied", Message: "Cannot upload files, storage cap exceeded."}
	err := new(endpoint).explain("write to", "s3:PutObject", backblaze)
	if !errors.Is(err, redoubt.ErrDenied) || !strings.Contains(redoubt.Hint(err), "storage cap") {
		t.Error(err, redoubt.Hint(err))
	}
}
