package s3test

import (
	"io"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
)

// MakeBucket creates a bucket, with Object Lock and therefore versioning if locking is set.
func (s *Server) MakeBucket(t testing.TB, bucket string, locking bool) {
	t.Helper()
	must(t, s.Client.MakeBucket(t.Context(), bucket, minio.MakeBucketOptions{ObjectLocking: locking}))
}

// Versions returns every version of every object, without the delete markers.
func (s *Server) Versions(t testing.TB, bucket string) (all []minio.ObjectInfo) {
	t.Helper()
	for v := range s.Client.ListObjectsIter(t.Context(), bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
		must(t, v.Err)
		if !v.IsDeleteMarker && !strings.HasSuffix(v.Key, "/") {
			all = append(all, v)
		}
	}
	return all
}

// Content returns the bytes of one version.
func (s *Server) Content(t testing.TB, bucket string, v minio.ObjectInfo) []byte {
	t.Helper()
	object, err := s.Client.GetObject(t.Context(), bucket, v.Key, minio.GetObjectOptions{VersionID: v.VersionID})
	must(t, err)
	content, err := io.ReadAll(object)
	must(t, err)
	must(t, object.Close())
	return content
}

// HideAll does what Object Lock does not prevent: it overwrites every object, and then puts a
// delete marker on top. It returns the number of objects.
func (s *Server) HideAll(t testing.TB, bucket string) int {
	t.Helper()
	const junk = "this object was overwritten"
	hidden := map[string]bool{}
	for _, v := range s.Versions(t, bucket) {
		if hidden[v.Key] {
			continue
		}
		hidden[v.Key] = true
		_, err := s.Client.PutObject(t.Context(), bucket, v.Key, strings.NewReader(junk), int64(len(junk)), minio.PutObjectOptions{SendContentMd5: true})
		must(t, err)
		must(t, s.Client.RemoveObject(t.Context(), bucket, v.Key, minio.RemoveObjectOptions{}))
	}
	return len(hidden)
}
