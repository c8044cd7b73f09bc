package archive

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
)

// stallConn fails when nothing was sent or received for a time. Slow transfers may take any time.
type stallConn struct {
	net.Conn
	limit time.Duration
}

func (c stallConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.limit)) // Read reports a closed connection
	return c.Conn.Read(p)
}

func (c stallConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.limit)) // Write reports a closed connection
	return c.Conn.Write(p)
}

// roundTripper sends the requests of minio-go.
type roundTripper struct{ b *s3Bucket }

// RoundTrip repeats failed requests for the later pages of a listing, because minio-go cannot
// resume a listing among the versions of one name.
func (t roundTripper) RoundTrip(r *http.Request) (response *http.Response, err error) {
	if r.URL.Query().Get("key-marker") == "" {
		return t.send(r)
	}
	err = t.b.do(r.Context(), "list", "s3:ListBucketVersions", func() error {
		attempt, err := t.send(r)
		if err != nil {
			return err
		}
		page, err := io.ReadAll(io.LimitReader(attempt.Body, maxBlob))
		_ = attempt.Body.Close() // it was only read
		response = attempt
		response.Body = io.NopCloser(bytes.NewReader(page))
		if status := (minio.ErrorResponse{StatusCode: response.StatusCode, Message: response.Status}); temporary(status) {
			return status
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return response, nil
}

// send notes how far the server's clock is ahead, from the date of the response.
func (t roundTripper) send(r *http.Request) (*http.Response, error) {
	response, err := t.b.transport.RoundTrip(r)
	if err == nil {
		if date, err := http.ParseTime(response.Header.Get("Date")); err == nil {
			t.b.skew.Store(int64(time.Until(date)))
		}
	}
	return response, err
}
