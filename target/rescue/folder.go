package rescue

import (
	"context"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// What a node's store has in its folder.
const (
	shardDir = "shards"
	indexDir = "index"
)

// Folder is that of a node's store: DATA_DIR/target.
type Folder struct {
	ID  redoubt.NodeID
	Dir string
}

// folder is an open one: its shards, and those of the others as the node would reach them.
type folder struct {
	log    *segment.Log
	shards *shards.Site
	rpc    *rpc.Server
}

func openFolder(ctx context.Context, f Folder, c *catalog.Catalog, keys secret.GroupKeys, pool *rpc.Pool, log *slog.Logger) (*folder, error) {
	l, err := segment.Open(filepath.Join(f.Dir, shardDir), segment.Options{FS: vfs.OS, Logger: log, ReadOnly: true, Keys: keys})
	if err != nil {
		return nil, err
	}
	server := rpc.NewServer(log)
	// A failing disk can be very slow, and its data must not count as lost for that.
	s := shards.New(shards.Options{Self: f.ID, Log: l, Catalog: c, Cluster: still{}, Logger: log, HeadBytes: 32 << 20,
		Peers:  peers.New(ctx, peers.Options{Self: f.ID, Catalog: c, Pool: pool, RPC: server, Logger: log, Now: time.Now, NoReadLimit: true}),
		Rotten: func(_ segment.ID, mark func() error) error { return mark() }, // Nothing is repaired, and the mark is only in memory.
		Help:   func(context.Context, int64) (func(), error) { return func() {}, nil }})
	s.Serve()
	return &folder{log: l, shards: s, rpc: server}, nil
}

func (f *folder) close() error {
	_ = f.rpc.Close() // never fails
	return f.log.Close()
}

// still is a cluster in which nothing is agreed any more.
type still struct{}

func (still) Barrier(context.Context) error { return nil }
