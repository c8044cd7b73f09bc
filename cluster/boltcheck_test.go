package cluster

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft-wal/metadb"

	"github.com/redoubt-dr/redoubt"
)

// Each kind of damage is an error, including those that would crash or hang bbolt's check.
func TestDamagedBoltFiles(t *testing.T) {
	dir := t.TempDir()
	db := &metadb.BoltMetaDB{}
	_, err := db.Load(dir)
	noErr(t, err)
	long := bytes.Repeat([]byte("x"), 100<<10) // too long for an inline bucket, or for one page
	noErr(t, db.SetStable([]byte(keyVote), long))
	defer db.Close() // it stays locked, as on a running node
	intact, err := os.ReadFile(filepath.Join(dir, metadb.FileName))
	noErr(t, err)
	if buckets, err := readBolt(intact); err != nil || !bytes.Equal(buckets[metadb.StableBucket][keyVote], long) {
		t.Fatalf("the intact file: %v", err)
	}

	f := &boltFile{raw: intact}
	meta, err := f.newestMeta()
	noErr(t, err)
	rootID, freeID := le.Uint64(meta[16:]), le.Uint64(meta[32:])
	for name, c := range map[string]struct {
		damage func(root, free []byte)
		want   string
	}{
		"branch to itself":    {func(root, _ []byte) { root[8] = 1; le.PutUint64(root[24:], rootID) }, "list of buckets"},
		"huge overflow":       {func(root, _ []byte) { le.PutUint32(root[12:], 1<<31) }, "list of buckets"},
		"key outside":         {func(root, _ []byte) { le.PutUint32(root[20:], 1<<30) }, "list of buckets"},
		"long free list":      {func(_, free []byte) { le.PutUint16(free[10:], 0xFFFF) }, "list of free pages"},
		"used page is free":   {func(_, free []byte) { le.PutUint64(free[16:], rootID) }, "inconsistent"},
		"free page not there": {func(_, free []byte) { le.PutUint64(free[16:], 1<<40) }, "inconsistent"},
	} {
		raw := bytes.Clone(intact)
		c.damage(raw[rootID*f.pageSize:], raw[freeID*f.pageSize:])
		if _, err := readBolt(raw); !errors.Is(err, redoubt.ErrCorrupt) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
