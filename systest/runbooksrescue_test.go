package systest

import (
	"os"
	"strings"
	"testing"
	"time"
)

// The runbook for a deleted file gets it back from before the deletion.
func TestRestoreFileRunbook(t *testing.T) {
	r := newReader(t, "restore-file")
	const content = "order,total\n1,42\n"
	tree, later := r.dir+"/tree", r.dir+"/later.img"
	r.must(os.MkdirAll(tree+"/orders", 0o755))
	tool(r.bed, "mke2fs", "-qF", "-t", "ext4", "-d", tree, later, "4M")
	r.must(os.WriteFile(tree+"/orders/march.csv", []byte(content), 0o644))
	tool(r.bed, "mke2fs", "-qF", "-t", "ext4", "-d", tree, r.dir+"/srv/images/data.img", "4M")
	r.protectImage()
	disk := r.linked("shop").Disks[0]
	r.fill[exampleTime] = time.Now().UTC().Format(time.RFC3339Nano)

	withoutFile, err := os.ReadFile(later)
	r.must(err)
	r.put(disk, withoutFile, 0)
	r.linked("shop")
	for _, path := range []string{"/data/orders", "/data/orders/march.csv"} {
		r.fill[path] = path // inside the protected disk, not on this computer
	}
	r.refuses(typed{"t1", "redoubt files get shop /data/orders/march.csv"}, "march.csv")

	r.follow("restore-file", nil)
	r.followedAll()
	if got, err := os.ReadFile(r.dir + "/march.csv"); string(got) != content {
		t.Errorf("the restored file holds %q (%v), want %q", got, err, content)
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
	d.follow("quorum-lost", nil, 1, 3, 4)
	d.imageIs(d.dir+"/data.img", hashOf(d.image))

	d.until(func() bool { // the node has to elect itself first
		time.Sleep(200 * time.Millisecond)
		out, _ := d.try(typed{"t1", "redoubt failover unplanned shop --dry-run"})
		return strings.Contains(out, "cannot be read completely")
	})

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
