package s3test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// Other tests would pass without showing anything if the faults did not reach their clients.
func TestFaultsReachTheClient(t *testing.T) {
	s := Start(t)
	s.MakeBucket(t, "locked", true)
	p := s.Proxy(t)
	c, err := minio.NewCore(strings.TrimPrefix(p.URL, "http://"), &minio.Options{Region: Region, Creds: credentials.NewStaticV4(AccessKey, SecretKey, ""), MaxRetries: 1})
	must(t, err)
	put := func(key string) error {
		_, err := c.Client.PutObject(t.Context(), "locked", key, strings.NewReader("content"), 7,
			minio.PutObjectOptions{Mode: minio.Compliance, RetainUntilDate: time.Now().Add(time.Hour), SendContentMd5: true})
		return err
	}
	must(t, put("a"))
	for _, fault := range Transient() {
		p.Inject(Every(1, fault))
		if put("b") == nil {
			t.Errorf("an upload succeeded despite fault %d", fault)
		}
	}
	if n := len(s.Versions(t, "locked")); n != 3 {
		t.Errorf("the bucket has %d versions, want the first and the two whose responses were lost", n)
	}
	for _, fault := range []Fault{Truncate, Corrupt} {
		p.Inject(Every(1, fault))
		body, _, _, err := c.GetObject(t.Context(), "locked", "a", minio.GetObjectOptions{})
		must(t, err)
		if got, _ := io.ReadAll(body); string(got) == "content" {
			t.Errorf("a download was intact despite fault %d", fault)
		}
		must(t, body.Close())
	}

	if n := s.HideAll(t, "locked"); n != 2 {
		t.Errorf("%d objects were hidden, want 2", n)
	}
	p.Inject(func(*http.Request) Fault { return None })
	p.LimitPages(2)
	before, entries := p.Traffic().Requests, 0
	for v := range c.ListObjectsIter(t.Context(), "locked", minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
		must(t, v.Err)
		entries++
	}
	if pages := p.Traffic().Requests - before; entries != 7 || pages < 4 {
		t.Errorf("the listing had %d entries on %d pages, want 7 on at least 4", entries, pages)
	}
}
