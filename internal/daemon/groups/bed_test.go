package groups

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/handover"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/source"
)

// bed is a host that reaches no secondary.
type bed struct {
	*testing.T
	r      *Registry
	dir    string
	file   string // the groups of its configuration
	policy Policy
	stop   func()

	credentials *pki.Credentials
}

func newBed(t *testing.T) *bed {
	dir, err := os.MkdirTemp("", "groups") // t.TempDir is too long for sockets
	b := &bed{T: t, dir: dir, stop: func() {}}
	b.must(err)
	t.Cleanup(func() { b.stop(); os.RemoveAll(dir) })
	b.restart()
	return b
}

func (b *bed) config() (*config.Config, source.Config) {
	c, err := config.Parse(fmt.Appendf(nil, "name: h\ndata_dir: %s/data\nrun_dir: %[1]s/run\nsource: {targets: ['t1:7700'], groups: [%s]}\n", b.dir, b.file))
	b.must(err)
	return c, source.Config{Name: c.Name, DataDir: c.DataDir, RunDir: c.RunDir, DeviceTraces: b.dir + "/spare", Fstab: b.dir + "/fstab", KeepTrying: true, Credentials: b.credentials, Sockets: handover.NewSockets(nil)}
}

func (b *bed) restart() {
	b.stop()
	c, at := b.config()
	r, err := Open(c, at, b.policy)
	b.must(err)
	var wg sync.WaitGroup
	ctx, end := context.WithCancel(b.Context())
	wg.Go(func() { r.Host().Run(ctx) })
	b.r, b.stop = r, sync.OnceFunc(func() {
		r.Close()
		end()
		wg.Wait()
		b.must(r.Host().Close())
		at.Sockets.Close()
	})
}

func (b *bed) check() error {
	c, at := b.config()
	return check(c, at, nil)
}

func (b *bed) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *bed) ok(g Group, err error) Group {
	b.Helper()
	b.must(err)
	return g
}

func (b *bed) says(err error, want string) {
	b.Helper()
	if err == nil || !strings.Contains(err.Error()+redoubt.Hint(err), want) {
		b.Errorf("got %v, want %q", err, want)
	}
}

func (b *bed) until(what string, cond func() bool) {
	b.Helper()
	for end := time.Now().Add(time.Minute); !cond(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			b.Fatal("waited in vain for ", what)
		}
	}
}

func pairs(words ...string) map[string]string {
	out := map[string]string{}
	for _, w := range words {
		key, value, _ := strings.Cut(w, "=")
		out[key] = value
	}
	return out
}

func (b *bed) image(name string) Disk {
	path := filepath.Join(b.dir, name+".img")
	b.must(os.WriteFile(path, nil, 0o600))
	b.must(os.Truncate(path, 1<<20))
	return Disk{Path: path}
}

// spec is a group with small segments, and a new disk of its own name.
func (b *bed) spec(name string, settings ...string) Spec {
	return Spec{Name: name, Disks: []Disk{b.image(name)}, Settings: pairs(append(settings, "journal.segment=1MiB")...)}
}

func (b *bed) create(name string, settings ...string) Spec {
	b.Helper()
	s := b.spec(name, settings...)
	b.ok(b.r.Create(b.Context(), Adoption{}, s))
	return s
}

func (b *bed) set(name string, settings ...string) error {
	_, err := b.r.Change(Change{Spec: Spec{Name: name, Settings: pairs(settings...)}})
	return err
}

func (b *bed) setPolicy(settings ...string) {
	said := map[string]Setting{}
	for key, value := range pairs(settings...) {
		said[key] = Setting{value, "gold"}
	}
	b.policy = func(string, map[string]string) map[string]Setting { return said }
	b.must(b.r.SetPolicy(b.policy))
}

func (b *bed) served(name string) *source.Group {
	b.Helper()
	g, err := b.r.served(name)
	b.must(err)
	return g
}

func (b *bed) dial(group, disk string) *oracle.Client {
	b.Helper()
	c, err := oracle.Dial(b.Context(), b.r.cfg.NBDSocket(group), disk)
	b.must(err)
	b.Cleanup(func() { c.Close() })
	return c
}

var sevens = bytes.Repeat([]byte{7}, 1<<20)

// fill writes the whole disk so many times, and flushes nothing.
func (b *bed) fill(c *oracle.Client, times int) {
	b.Helper()
	for range times {
		b.must(c.Write(sevens, 0, false))
	}
}

// files lists all that the host has, but for the inside of group a.
func (b *bed) files() (out []string) {
	b.must(filepath.WalkDir(b.dir, func(path string, _ fs.DirEntry, err error) error {
		if out = append(out, path); strings.HasSuffix(path, "groups/a") {
			return fs.SkipDir
		}
		return err
	}))
	return out
}
