package source

import (
	"bytes"
	"context"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/ship"
)

// nbdConfig is a host with one group of one disk.
func nbdConfig(t *testing.T, listen string, clients ...string) Config {
	t.Helper()
	dir := t.TempDir()
	img := filepath.Join(dir, "img")
	if err := os.WriteFile(img, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(img, 1<<20); err != nil {
		t.Fatal(err)
	}
	return Config{Name: "host1", DataDir: filepath.Join(dir, "data"), RunDir: filepath.Join(dir, "run"),
		Dial: func(context.Context, string) (net.Conn, error) { return nil, redoubt.ErrUnavailable },
		Groups: []GroupConfig{{Name: "g", Listen: listen, Clients: clients, K: 1, M: 1, SegmentSize: 1 << 20, JournalMax: 8 << 20,
			Disks: []DiskConfig{{Name: "d1", Path: img}}}}}
}

func openOne(t *testing.T, cfg Config) (*Host, *Group) {
	t.Helper()
	h, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return h, h.Groups()[0]
}

// answers is a secondary that says what a test wants, and takes nothing.
type answers struct {
	net.Listener
	say func(ship.Hello) ship.Welcome
}

// asTarget makes cfg's host ask say. A Welcome without an epoch: nothing can be said yet.
func asTarget(t *testing.T, cfg *Config, say func(ship.Hello) ship.Welcome) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg.Targets = []string{l.Addr().String()}
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	cfg.DialCompare = func(context.Context, string) (net.Conn, error) { return nil, redoubt.ErrUnavailable }
	a := &answers{l, say}
	r := ship.NewReceiver(ship.ReceiverOptions{Sink: a})
	served := make(chan error, 1)
	go func() { served <- r.Serve(a) }()
	t.Cleanup(func() {
		r.Close()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
}

func (a *answers) Hello(_ context.Context, _ pki.Identity, h ship.Hello) (ship.Welcome, ship.Stream, error) {
	w := a.say(h)
	if w.Epoch == 0 {
		return w, nil, redoubt.ErrUnavailable
	}
	return w, nil, nil
}

func (a *answers) Accept() (net.Conn, error) {
	c, err := a.Listener.Accept()
	return fromHost{c}, err
}

type fromHost struct{ net.Conn }

func (fromHost) Identity() pki.Identity { return pki.Identity{Role: pki.RoleSource, Name: "host1"} }

// addDisk gives the group one more disk, full of data, and returns its image.
func addDisk(t *testing.T, cfg *Config, name string, size int) {
	t.Helper()
	image := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(image, bytes.Repeat([]byte{7}, size), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg.Groups[0].Disks = append(cfg.Groups[0].Disks, DiskConfig{Name: name, Path: image})
}

func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); !cond(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal(what + ": not after 20 s")
		}
	}
}

// background runs fn again and again until the test is over, or until end.
func background(t *testing.T, fn func()) (end func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			fn()
		}
	}()
	end = func() { cancel(); <-done }
	t.Cleanup(end)
	return end
}
