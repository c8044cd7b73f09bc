package rescue

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/target/index"
)

// A running site gives up on a node after three seconds, but a rescue has no other copy to turn to.
func TestSlowDiskIsWaitedFor(t *testing.T) {
	ctx, site, log := t.Context(), catalog.NewLocal(), slog.New(slog.DiscardHandler)
	net := &inside{doors: map[redoubt.NodeID]door{}}
	pool := rpc.NewPool(net.dial)
	defer pool.Close()
	sg := &catalog.Segment{K: 1, M: 1, Nodes: []redoubt.NodeID{"fast", "slow"}}
	var folders []*folder
	for _, id := range sg.Nodes {
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, shardDir), 0o700); err != nil {
			t.Fatal(err)
		}
		if _, err := site.Propose(ctx, catalog.PutNode{Node: catalog.NodeInfo{ID: id, Instance: "i", Addr: "127.0.0.1:1"}}); err != nil {
			t.Fatal(err)
		}
		f, err := openFolder(ctx, Folder{ID: id, Dir: dir}, site.Catalog(), nil, pool, log)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = f.close() }()
		net.open(id, f.rpc)
		folders = append(folders, f)
	}
	folders[1].rpc.Handle("target.read", func(context.Context, pki.Identity, []byte) ([]byte, error) {
		time.Sleep(3500 * time.Millisecond)
		return []byte("data"), nil
	})
	if b, err := folders[0].shards.ReadShard(ctx, index.Series{}, sg, 1, 0, 4); err != nil || string(b) != "data" {
		t.Errorf("got %q, %v", b, err)
	}
}
