package systest

import (
	"os"
	"strings"
	"syscall"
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

// The runbook for a lost quorum rescues a disk, and leads back to a site whose points can be read.
func TestQuorumLostRunbook(t *testing.T) {
	r := newReader(t, "quorum-lost")
	d := &drill{reader: r, t1: r.site.Targets[0], t2: r.site.Targets[1], image: r.setUpSite()}
	d.atHome()
	d.write(d.host)
	// Nothing can be deleted under a lock, so the runbook must work without that.
	d.run(typed{"t1", "redoubt retention lock shop 1d --yes"})
	d.run(typed{"t1", "redoubt points shop"}) // t1 has now applied every commit
	lost := d.site.Targets[1:]
	for _, n := range lost {
		n.Kill()
	}
	d.fill["/var/lib/redoubt"], d.fill["/mnt/t2"] = d.t1.Dir+"/data", d.t2.Dir+"/data"
	d.until(func() bool {
		time.Sleep(200 * time.Millisecond)
		out, _ := d.try(typed{"t1", "redoubt status"})
		return strings.Contains(out, "Critical") && len(d.blocks[0].missingFrom(out)) == 0
	})
	d.must(d.host.Signal(syscall.SIGSTOP)) // or it would send the lost data at once
	d.follow("quorum-lost", nil, 1, 3, 4)
	d.imageIs(d.dir+"/data.img", hashOf(d.image))

	d.until(func() bool { // the node has to elect itself first
		time.Sleep(200 * time.Millisecond)
		out, _ := d.try(typed{"t1", "redoubt failover unplanned shop --dry-run"})
		return strings.Contains(out, "cannot be read completely")
	})
	d.must(d.host.Signal(syscall.SIGCONT))

	for i, name := range []string{"t4", "t5"} {
		d.purge(lost[i])
		d.must(os.RemoveAll(lost[i].Dir + "/data"))
		lost[i].Name = name
	}
	d.follow("quorum-lost", map[string]func(string){
		"token create": func(out string) { d.fill["TOKEN"] = strings.TrimSpace(out) },
	}, 5, 6)
	d.followedAll()
	d.atHome()
	d.opened(d.run(typed{"t1", "redoubt failover test shop"}), d.image)
}
