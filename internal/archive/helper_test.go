package archive

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

func TestMain(m *testing.M) {
	if !slices.Contains(os.Args, HelperArgument) {
		m.Run()
	} else if ServeHelper(os.Stdin) != nil {
		os.Exit(1)
	}
}

func TestFolderThroughHelper(t *testing.T) {
	helper, ctx := &Helper{}, t.Context()
	defer helper.Close()
	b, err := Connect(Config{URL: t.TempDir(), Attempts: 2, Helper: helper})
	must(t, err)
	id, err := b.Prepare(ctx)
	must(t, err)
	if helper.client == nil {
		t.Fatal("this process accessed the folder itself")
	}
	must(t, helper.client.Close()) // The child exits, and is replaced.
	must(t, b.Probe(ctx))
	r := &rig{T: t, id: newIdentity(t), a: New(b, secret.NewKey())}
	d := newDisk(mib)
	d.scramble(0, mib)
	p := r.writeToFolder(d)
	r.collect(nil)
	d.expect(t, r.a, p)
	_, err = b.get(ctx, object{Name: "absent"}, 0, 1)
	r.fails(err, errMissing, "try another point")

	// A request that hangs, here on the marker's lock, ends with the helper.
	marker, err := os.Open(filepath.Join(b.url, markerPrefix+id))
	must(t, err)
	defer marker.Close()
	must(t, syscall.Flock(int(marker.Fd()), syscall.LOCK_EX))
	hung := make(chan error)
	go func() { hung <- b.extend(ctx, object{Name: "absent"}, time.Now()) }()
	must(t, b.CheckFolder(ctx))
	must(t, helper.Close())
	<-helper.exited
	r.fails(<-hung, redoubt.ErrUnavailable, "process")
}
