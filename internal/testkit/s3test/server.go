// Package s3test gives tests a real S3 server with Object Lock (SeaweedFS or MinIO), and a proxy that
// injects faults in front of it. Both listen only on loopback addresses.
package s3test

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/redoubt-dr/redoubt/internal/base/loopback"
)

// The server's region, and the credentials of its administrator.
const (
	Region    = "us-east-1"
	AccessKey = "test-access-key"
	SecretKey = "test-secret-key"
)

// Domain is the name under which the server accepts a bucket in the host name.
const Domain = "s3.localhost"

const startTimeout = 3 * time.Minute

// A Server is a running S3 server.
type Server struct {
	Kind   string        // seaweedfs or minio
	URL    string        // http://HOST:PORT
	Client *minio.Client // the administrator's client, which bypasses all proxies
}

// Start starts a server that stops when the test ends, and installs it if necessary. The variable
// REDOUBT_TEST_S3 chooses it: seaweedfs, the default, or minio.
func Start(t testing.TB) *Server {
	t.Helper()
	return start(t, cmp.Or(os.Getenv("REDOUBT_TEST_S3"), "seaweedfs"))
}

// Each runs a subtest with each kind of server.
func Each(t *testing.T, test func(*testing.T, *Server)) {
	for _, kind := range []string{"seaweedfs", "minio"} {
		t.Run(kind, func(t *testing.T) { test(t, start(t, kind)) })
	}
}

func start(t testing.TB, kind string) *Server {
	t.Helper()
	dir, host := t.TempDir(), loopback.NewHost()
	identities := fmt.Sprintf(`{"identities":[{"name":"test","credentials":[{"accessKey":%q,"secretKey":%q}],"actions":["Admin"]}]}`, AccessKey, SecretKey)
	must(t, os.WriteFile(filepath.Join(dir, "s3.json"), []byte(identities), 0o600))
	// The paths are relative, because a socket's path has at most 108 bytes.
	args := []string{
		"server", "-dir=.", "-ip=" + host, "-ip.bind=" + host, "-master.telemetry=false",
		"-master.peers=none", "-master.volumeSizeLimitMB=1024", "-volume.max=1000", "-volume.minFreeSpace=64MiB",
		"-s3", "-s3.domainName=" + Domain, "-s3.config=s3.json", "-s3.port.iceberg=0", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock",
	}
	// SeaweedFS also listens on 127.0.0.1, so an address of its own does not prevent conflicts.
	var ports []int
	for _, flag := range []string{"s3.port", "s3.port.grpc", "master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc"} {
		port := 0
		for port == 0 || slices.Contains(ports, port) {
			var err error
			port, err = loopback.LocalhostPort()
			must(t, err)
		}
		ports, args = append(ports, port), append(args, fmt.Sprintf("-%s=%d", flag, port))
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	must(t, err)
	addr := net.JoinHostPort(host, strconv.Itoa(ports[0]))
	var cmd *exec.Cmd
	switch kind {
	case "seaweedfs":
		cmd = exec.Command(program(t, "weed", "seaweedfs", "4.18"), args...)
	case "minio":
		cmd = exec.Command(program(t, "minio", "minio-server", "2025.01.20.14.49.07"), "server", "data", "--address", addr)
		cmd.Env = []string{"MINIO_ROOT_USER=" + AccessKey, "MINIO_ROOT_PASSWORD=" + SecretKey, "MINIO_DOMAIN=" + Domain, "MINIO_UPDATE=off", "MINIO_BROWSER=off"}
	default:
		t.Fatalf("unknown S3 server %q", kind)
	}
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	cmd.Env = append(cmd.Env, "HOME="+dir, "TMPDIR="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, cmd.Start())
	must(t, log.Close())
	running, exited := context.WithCancel(context.Background())
	go func() {
		_ = cmd.Wait() // it only ever ends by a signal or a failed start
		exited()
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited
		<-running.Done()
		removeSockets(ports)
	})

	s := &Server{Kind: kind, URL: "http://" + addr}
	s.Client, err = minio.New(addr, &minio.Options{Region: Region, Creds: credentials.NewStaticV4(AccessKey, SecretKey, ""), MaxRetries: 1})
	must(t, err)
	ctx, cancel := context.WithTimeout(running, startTimeout)
	defer cancel()
	if err := s.awaitWrites(ctx); err != nil {
		text, _ := os.ReadFile(log.Name())
		t.Fatalf("%s did not start: %v\n%s", kind, err, text)
	}
	return s
}

// removeSockets removes the sockets that SeaweedFS creates in /tmp, whatever TMPDIR says.
func removeSockets(ports []int) {
	for _, port := range ports {
		paths, _ := filepath.Glob(fmt.Sprintf("/tmp/seaweedfs-*-%d.sock", port))
		for _, path := range paths {
			_ = os.Remove(path) // a leftover socket does no harm
		}
	}
}

// awaitWrites returns when the server stores objects promptly. SeaweedFS accepts its first object at once,
// but holds the second one back until it has run for 15 seconds.
func (s *Server) awaitWrites(ctx context.Context) (err error) {
	const bucket = "s3test-ready"
	for step := 0; ; {
		if step == 0 {
			err = s.Client.MakeBucket(ctx, bucket, minio.MakeBucketOptions{})
		} else {
			_, err = s.Client.PutObject(ctx, bucket, "ready", strings.NewReader("ready"), 5, minio.PutObjectOptions{})
		}
		if err == nil {
			if step++; step == 3 {
				return nil
			}
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
