package archive

import (
	"context"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
)

// expectAt fails unless the newest point at a URL has the disk's content.
func (r *rig) expectAt(url string, d *testDisk) {
	r.Helper()
	c := r.config()
	c.URL = url
	b := r.connect(c)
	keys, err := Keys(r.Context(), b, r.id)
	must(r, err)
	a := New(b, keys[0])
	points, err := a.Points(r.Context(), "")
	must(r, err)
	d.expect(r.T, a, points[len(points)-1])
}

// refuse answers the requests that match with a fault.
func (r *rig) refuse(fault s3test.Fault, match func(*http.Request) bool) {
	r.proxy.Inject(func(q *http.Request) s3test.Fault {
		if match(q) {
			return fault
		}
		return s3test.None
	})
}

func testCopies(r *rig) {
	d := newDisk(mib)
	for i := range uint64(2) {
		d.scramble(i*mib/4, mib/2)
		r.write(d, time.Hour)
	}
	from := "s3:" + r.name + "/site a/"
	for name, locking := range map[string]bool{"copy-plain": false, "copy-locked": true} {
		r.server.MakeBucket(r, name, locking)
		r.server.Rclone(r, "copy", from, "s3:"+name+"/other")
		r.expectAt(r.proxy.URL+"/"+name+"/other", d)
	}
	r.refuse(s3test.Unsupported, func(q *http.Request) bool { return q.URL.Query().Has("versions") || q.URL.Query().Has("versionId") })
	r.expectAt(r.proxy.URL+"/copy-plain/other", d)
	r.proxy.Inject(nil)
	dir := r.TempDir()
	r.server.Rclone(r, "copy", from, dir)
	r.expectAt(dir, d)

	// The authentic version is neither the newest nor, in the second case, the oldest.
	before := time.Now().Add(time.Second)
	time.Sleep(2 * time.Second)
	r.server.HideAll(r, "copy-locked")
	r.expectAt(r.proxy.URL+"/copy-locked/other", d)
	for _, v := range r.server.Versions(r, r.name) {
		r.put("again/"+v.Key, make([]byte, v.Size))
	}
	r.server.Rclone(r, "copy", "--ignore-times", dir, "s3:"+r.name+"/again/site a/")
	r.expectAt(r.proxy.URL+"/"+r.name+"/again/site a", d)
	dir = r.TempDir()
	r.server.Rclone(r, "copy", "--s3-version-at", before.Format(time.RFC3339), "s3:copy-locked/other/", dir)
	r.expectAt(dir, d)

	// The version IDs of a folder and of another server mean nothing here.
	folder := newFolder(r.T)
	_, err := New(folder, r.key).Write(r.Context(), r.request(d, time.Hour))
	must(r, err)
	r.server.Rclone(r, "copy", folder.url, "s3:copy-locked/folder")
	r.expectAt(r.proxy.URL+"/copy-locked/folder", d)
	o, err := r.a.bucket.put(r.Context(), "foreign", []byte(header), time.Time{})
	must(r, err)
	o.Version = "3HL4kqtJlcpXroDTDmJ.rmSpXd3dIbrHY"
	must(r, r.a.bucket.read(r.Context(), o, 0, 1, func([]byte) error { return nil }))
	r.fails(r.a.bucket.extend(r.Context(), o, time.Now().Add(time.Hour)), errMissing, "")
}

func testSearch(r *rig) {
	c := r.config()
	c.URL += "/deep"
	must(r, New(r.connect(c), r.key).StoreKey(r.Context(), r.id.Recipient()))
	r.put("ssh/keys/id_rsa", []byte("unrelated"))
	r.server.HideAll(r, r.name)
	root := r.proxy.URL + "/" + r.name
	for _, c.URL = range []string{root, root + "/typo"} {
		_, err := Keys(r.Context(), r.connect(c), r.id)
		r.fails(err, redoubt.ErrNotFound, `["`+root+`/site%20a/deep"]`)
	}
}

func testDefaultRetention(r *rig) {
	for _, mode := range []minio.RetentionMode{minio.Governance, minio.Compliance} {
		must(r, r.server.Client.SetObjectLockConfig(r.Context(), r.name, &mode, new(uint(30)), new(minio.Days)))
		must(r, r.a.bucket.Probe(r.Context()))
		r.collect(nil)
	}
	r.refuse(s3test.Denied, func(q *http.Request) bool { return q.Method == http.MethodDelete })
	r.fails(r.a.bucket.Probe(r.Context()), redoubt.ErrDenied, "s3:DeleteObjectVersion")
}

func testLifecycle(r *rig) {
	probe := func(prefix string) error {
		must(r, r.server.Client.SetBucketLifecycle(r.Context(), r.name, &lifecycle.Configuration{Rules: []lifecycle.Rule{
			{ID: "tidy", Status: "Enabled", RuleFilter: lifecycle.Filter{Prefix: prefix}, Expiration: lifecycle.Expiration{Days: 30}}}}))
		return r.a.bucket.Probe(r.Context())
	}
	must(r, probe("logs/"))
	must(r, probe("site a/logs/"))
	for _, prefix := range []string{"site a/" + r.a.packPrefix(), "site a/", ""} {
		r.fails(probe(prefix), ErrExpiring, "expires the archive's objects")
	}
	if r.server.Kind == "minio" { // SeaweedFS does not announce the expiry of an object
		r.refuse(s3test.Denied, func(q *http.Request) bool { return q.URL.Query().Has("lifecycle") })
		r.fails(probe(""), redoubt.ErrState, `"tidy" expires`)
	}
}

func testOptions(r *rig) {
	c := r.config()
	c.URL, c.Addressing, c.StorageClass = "http://"+s3test.Domain+"/"+r.name, "host", "reduced_redundancy"
	c.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(r.proxy.URL, "http://"))
	}
	r.refuse(s3test.Denied, func(q *http.Request) bool { return q.Host != r.name+"."+s3test.Domain })
	must(r, r.connect(c).Probe(r.Context()))
	info, err := r.server.Client.StatObject(r.Context(), r.name, r.server.Versions(r, r.name)[0].Key, minio.StatObjectOptions{})
	if must(r, err); info.Metadata.Get("X-Amz-Storage-Class") != "REDUCED_REDUNDANCY" || r.proxy.Traffic().Faults > 0 {
		r.Errorf("the object has %v after %+v", info.Metadata, r.proxy.Traffic())
	}
	c.StorageClass = "CHEAP"
	r.fails(r.connect(c).Probe(r.Context()), redoubt.ErrInvalid, "--storage-class")
	c.StorageClass = "glacier"
	_, err = Connect(c)
	r.fails(err, redoubt.ErrInvalid, "cannot be read at once")
	for code, status := range map[string]int{"QuotaExceeded": 403, "XMinioAdminBucketQuotaExceeded": 400, "XMinioStorageFull": 507} {
		r.fails(r.a.bucket.explain("write to", "", minio.ErrorResponse{Code: code, StatusCode: status}), ErrFull, "quota")
	}
}

// testOutage checks that an outage is never skipped as damage, but a range that always fails is.
func testOutage(r *rig) {
	d := newDisk(mib)
	d.scramble(0, mib)
	p, _ := r.write(d, time.Hour)
	var retries atomic.Int64
	r.a.bucket.RetryFor(time.Hour, func(error) { retries.Add(1) })
	r.refuse(s3test.Reset, func(*http.Request) bool { return retries.Load() < 3 })
	d.expect(r.T, r.a, p)

	r.a.bucket.RetryFor(0, nil)
	var lost uint64
	salvage := func() error {
		reader := r.a.Open(r.Context(), p).With(ReadOptions{Missing: func(e redoubt.Extent) { lost += e.Len }})
		return reader.EachData(r.Context(), 1, func(uint64, []byte) error { return nil })
	}
	r.proxy.Inject(s3test.Every(1, s3test.InternalError))
	r.fails(salvage(), redoubt.ErrUnavailable, "")
	for _, v := range r.server.Versions(r, r.name) {
		if v.Size > mib {
			r.refuse(s3test.InternalError, func(q *http.Request) bool {
				return strings.HasSuffix(q.URL.Path, v.Key) && strings.HasPrefix(q.Header.Get("Range"), "bytes=8-")
			})
		}
	}
	r.a.bucket.RetryFor(time.Hour, nil)
	before := r.proxy.Traffic().Requests
	if must(r, salvage()); lost != chunkBlocks*blockSize || r.proxy.Traffic().Requests > before+60 {
		r.Errorf("%d bytes were lost after %d requests", lost, r.proxy.Traffic().Requests-before)
	}
}
