package systest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt/demo/site"
)

// The disk of a node at the secondary is full: both sites say so, and a failover to
// it, planned or not, is refused while production is where it was. With room again
// it is possible.
func TestFullNode(t *testing.T) {
	if err := site.CanMount(); err != nil {
		t.Skip(err)
	}
	b := newBed(t)
	b.change(100)
	b.safe()
	n := b.site.Targets[1]
	small := b.onOwnDisk(n)
	small.leave(100 << 20)
	b.must(n.Start())
	b.healthIs(n, "Critical", "no-room")
	b.healthIs(b.site.Source, "Critical", "no-room")
	before := b.record(n)
	for _, kind := range []string{"unplanned", "planned"} {
		err := b.site.Call(b.ctx, n, nil, "failover", kind, groupName)
		if err == nil || !strings.Contains(err.Error(), "bytes are free") {
			t.Errorf("failover %s to a full node: %v", kind, err)
		}
		if after := b.record(n); !proto.Equal(before, after) {
			t.Fatalf("failover %s was refused after it had changed\n%v\nto\n%v", kind, before, after)
		}
	}
	small.leave(700 << 20)
	b.healthIs(n, "Warning", "no-room")
	b.must(os.Remove(small.others))
	b.healthIs(n, "Normal", "")
	b.healthIs(b.site.Source, "Normal", "")
	b.must(b.site.Call(b.ctx, n, nil, "failover", "unplanned", groupName))
}

// nodeDisk is a file system of a node's own.
type nodeDisk struct {
	*bed
	others string // what somebody else keeps there
}

// onOwnDisk stops a node and moves its data to a file system of 3 GiB, without the
// room that it had reserved.
func (b *bed) onOwnDisk(n *site.Node) *nodeDisk {
	b.Helper()
	return b.onOwnDiskOf(n, 3<<30)
}

// onOwnDiskOf is onOwnDisk with another size.
func (b *bed) onOwnDiskOf(n *site.Node, size int64) *nodeDisk {
	b.Helper()
	n.Kill()
	data, img := filepath.Join(n.Dir, "data"), filepath.Join(n.Dir, "fs.img")
	b.must(errors.Join(os.Rename(data, data+".old"), os.Mkdir(data, 0o700), os.WriteFile(img, nil, 0o600), os.Truncate(img, size)))
	tool(b, "mke2fs", "-q", "-F", "-t", "ext4", "-m", "0", img)
	tool(b, "mount", "-o", "loop", img, data)
	b.Cleanup(func() {
		n.Kill()
		b.must(syscall.Unmount(data, 0))
	})
	tool(b, "cp", "-a", "--sparse=always", data+".old/.", data)
	b.must(os.Remove(filepath.Join(data, "target", "shards", "spare")))
	return &nodeDisk{b, filepath.Join(data, "others")}
}

// leave lets somebody else take all but so many bytes.
func (d *nodeDisk) leave(free int64) {
	d.Helper()
	if err := os.Remove(d.others); err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.Fatal(err)
	}
	var st syscall.Statfs_t
	d.must(syscall.Statfs(filepath.Dir(d.others), &st))
	f, err := os.Create(d.others)
	d.must(err)
	d.must(errors.Join(syscall.Fallocate(int(f.Fd()), 0, 0, int64(st.Bavail)*st.Bsize-free), f.Close()))
}
