package systest

import (
	"os"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/demo/site"
)

// The runbook for a deleted file gets it back from before the deletion.
func TestRestoreFileRunbook(t *testing.T) {
	if err := site.CanMount(); err != nil {
		t.Skipf("no file system on an NBD export here: %v", err)
	}
	r := newReader(t, "restore-file")
	const content = "order,total\n1,42\n"
	tree := r.dir + "/tree"
	r.must(os.MkdirAll(tree+"/orders", 0o755))
	r.must(os.WriteFile(tree+"/orders/march.csv", []byte(content), 0o644))
	tool(r.bed, "mke2fs", "-qF", "-t", "ext4", "-d", tree, r.dir+"/srv/images/data.img", "4M")
	r.protectImage()
	disk := r.linked("shop").Disks[0]
	r.fill[exampleTime] = time.Now().UTC().Format(time.RFC3339Nano)

	dev, err := site.AttachNBD(r.ctx, r.dir+"/nbd", disk.Socket, disk.Export)
	r.must(err)
	defer dev.Close()
	r.must(os.MkdirAll(r.dir+"/srv/shop", 0o755))
	tool(r.bed, "mount", dev.Path, r.dir+"/srv/shop")
	defer tool(r.bed, "umount", r.dir+"/srv/shop")
	r.must(os.Remove(r.dir + "/srv/shop/orders/march.csv"))
	tool(r.bed, "sync", "-f", r.dir+"/srv/shop")
	r.linked("shop")
	for _, path := range []string{"/data/orders", "/data/orders/march.csv"} {
		r.fill[path] = path // inside the protected disk, not on this computer
	}
	r.refuses(typed{"t1", "redoubt files get shop /data/orders/march.csv"}, "march.csv")

	r.follow("restore-file", nil)
	r.followedAll()
	for _, name := range []string{"/march.csv", "/srv/shop/orders/march.csv"} {
		if got, err := os.ReadFile(r.dir + name); string(got) != content {
			t.Errorf("%s holds %q (%v), want %q", name, got, err, content)
		}
	}
}
