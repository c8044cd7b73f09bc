package s3test

import (
	"io"
	"os/exec"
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

// Rclone runs rclone, to which this server is the remote "s3:".
func (s *Server) Rclone(t testing.TB, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program(t, "rclone", "rclone", "1.73.3"), args...)
	cmd.Env = []string{"HOME=" + t.TempDir(), "AWS_EC2_METADATA_DISABLED=true"}
	for key, value := range map[string]string{"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": s.URL, "REGION": Region, "ACCESS_KEY_ID": AccessKey, "SECRET_ACCESS_KEY": SecretKey} {
		cmd.Env = append(cmd.Env, "RCLONE_CONFIG_S3_"+key+"="+value)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("rclone %v: %v\n%s", args, err, out)
	}
}
