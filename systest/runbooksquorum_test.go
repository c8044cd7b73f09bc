package systest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// exampleURI is the address of a production disk in the runbooks.
const exampleURI = "'nbd+unix:///data?socket=/run/redoubt/export/shop.sock'"

// newDrill sets up a site as the tutorial does, so it has the default settings.
func newDrill(t *testing.T, runbooks ...string) *drill {
	r := newReader(t, runbooks...)
	r.ownFileSystem(r.site.Targets[0], "64g") // A node copies production disks only while a tenth of its file system is free.
	return &drill{reader: r, t1: r.site.Targets[0], t2: r.site.Targets[1], image: r.setUpSite()}
}

// ownFileSystem mounts an empty file system of that size on a node's data directory, which it returns.
func (r *reader) ownFileSystem(n *site.Node, size string) string {
	data := n.Dir + "/data"
	r.must(os.MkdirAll(data, 0o700))
	if err := syscall.Mount("tmpfs", data, "tmpfs", 0, "mode=700,size="+size); err != nil {
		r.Skipf("cannot mount a tmpfs: %v", err)
	}
	r.Cleanup(func() { _ = syscall.Unmount(data, syscall.MNT_DETACH) })
	return data
}

// Every command of the runbook for a lost quorum is run, each case on a site of its own.
func TestQuorumLostRunbook(t *testing.T) {
	all := &reader{bed: &bed{T: t}, blocks: readBlocks(t, "../docs/emergency/quorum-lost.md"), lines: map[string]bool{}}
	for name, follow := range map[string]func(*drill){
		"protected": (*drill).rebuildSite, "production survives": (*drill).copyProduction, "production is lost": (*drill).returnToHostsCopy,
	} {
		t.Run(name, func(t *testing.T) {
			d := newDrill(t)
			d.blocks, d.lines = all.blocks, all.lines
			follow(d)
		})
	}
	all.followedAll()
	all.ranInlineCommands("quorum-lost")
}

// loseQuorum kills all nodes but t1, and waits until t1 reports that as the runbook shows it.
func (d *drill) loseQuorum() (lost []*site.Node) {
	lost = d.site.Targets[1:]
	for _, n := range lost {
		n.Kill()
	}
	d.fill["/var/lib/redoubt"], d.fill["/mnt/t2"] = d.t1.Dir+"/data", d.t2.Dir+"/data"
	d.until(func() bool {
		time.Sleep(200 * time.Millisecond)
		out, _ := d.try(typed{"t1", "redoubt status"})
		return strings.Contains(out, "Critical") && len(d.blocks[0].missingFrom(out)) == 0
	})
	return lost
}

// rebuildSite rescues a disk, and leads back to a site whose points can be read.
func (d *drill) rebuildSite() {
	d.atHome()
	d.write(d.host)
	// Nothing can be deleted under a lock, so the runbook must work without that.
	d.run(typed{"t1", "redoubt retention lock shop 1d --yes"})
	d.run(typed{"t1", "redoubt points shop"}) // t1 has now applied every commit
	lost := d.loseQuorum()
	d.must(d.host.Signal(syscall.SIGSTOP)) // or it would send the lost data at once
	d.follow("quorum-lost", nil, 1, 4, 5)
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
	}, 6, 7)
	d.run(typed{"t1", "redoubt retention accept-loss shop"})
	d.atHome()
	d.opened(d.run(typed{"t1", "redoubt failover test shop"}), d.image)
}

// failOverTo makes a node the writer, and waits until the host has a write that was made there.
func (d *drill) failOverTo(n *site.Node) {
	d.atHome()
	d.unused("shop")
	d.run(typed{n.Name, "redoubt failover planned shop --node " + n.Name})
	d.run(typed{n.Name, "redoubt failover commit shop"})
	d.write(n)
	d.run(typed{n.Name, "redoubt reverse shop --wait"})
	d.wait(n, "the host to have the write, and a standby", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetReverse().GetCommitted().GetLsn() < g.GetHead().GetLsn() || g.GetProduction().GetStandby() == "" {
			return fmt.Errorf("%v, %v", g.GetReverse(), g.GetProduction())
		}
		return nil
	})
}

// copyProduction copies the survivor's disk, also after a restart, while a guest gets no reply.
func (d *drill) copyProduction() {
	d.failOverTo(d.t1)
	d.awaitOutput(typed{"t1", "redoubt export list"}, " all ")
	disk := d.served(d.t1)
	d.fill[exampleURI] = disk.Uri
	guest, err := oracle.Dial(d.ctx, disk.Socket, disk.Export) // A later client would get the copy.
	d.must(err)
	d.loseQuorum()
	for _, restart := range []bool{false, true} {
		if restart {
			d.t1.Kill()
			d.boot(d.t1)
			d.awaitOutput(typed{"t1", "redoubt status shop"}, "copy the disks with nbdcopy")
			d.awaitOutput(typed{"t1", "redoubt export list"}, " all ")
			guest, err = oracle.Dial(d.ctx, disk.Socket, disk.Export)
			d.must(err)
		}
		answered := make(chan error, 1)
		go func(guest *oracle.Client) {
			_, err := guest.ReadAt(make([]byte, 512), 0)
			answered <- err
		}(guest)
		d.follow("quorum-lost", nil, 3)
		d.imageIs(d.dir+"/production.img", hashOf(d.image))
		d.must(os.Remove(d.dir + "/production.img"))
		if len(answered) > 0 {
			d.Fatalf("a guest's read has ended without a quorum: %v", <-answered)
		}
	}
	d.follow("quorum-lost", nil, 5)
	d.holds(d.served(d.t1), d.image)

	d.t1.Kill()
	unprotect := typed{"host1", "redoubt group unprotect --alone shop"}
	d.refuses(unprotect, "you can continue from this host's disks, which are at position")
	d.lines[unprotect.line] = true
}

// returnToHostsCopy loses the node with the production disks, and protects the host's copy again.
func (d *drill) returnToHostsCopy() {
	d.failOverTo(d.t2)
	d.loseQuorum()
	d.follow("quorum-lost", nil, 5)
	d.run(typed{"host1", "redoubt group remove shop --force"})
	d.run(typed{"host1", "redoubt protect data=/srv/images/data.img --group shop2"})
	d.holds(d.linked("shop2").Disks[0], d.image)
}

// Every command of the runbook for a lost production node is run. With the default settings, it is
// needed only if the standby cannot take over, so the standby loses its log.
func TestProductionNodeLostRunbook(t *testing.T) {
	d := newDrill(t, "production-node-lost")
	d.atHome()
	d.loseProduction()
	d.followedAll()
	d.ranInlineCommands("production-node-lost")
}

// The node with the production disks keeps them working while the only other node is down, beyond the
// journal's usual limit. A restart loses none of those writes, and the journal gives the space back later.
func TestProductionOnTwoNodes(t *testing.T) {
	r := newReader(t)
	d := &drill{reader: r, t1: r.site.Targets[0], t2: r.site.Targets[1], image: bytes.Repeat([]byte("original"), 512<<10)}
	d.must(os.WriteFile(d.dir+"/srv/images/data.img", d.image, 0o600))
	data := d.ownFileSystem(d.t1, "1g")
	for _, c := range firstDeployment(t, tutorial) {
		if c.line, _, _ = strings.Cut(c.line, " #"); c.machine != "t3" && !strings.HasPrefix(c.line, "apt install ") {
			d.noteTokens(d.run(c))
		}
	}
	d.atHome()
	d.awaitOutput(typed{"t1", "redoubt status"}, "has two nodes")
	d.host.Kill()
	d.run(typed{"t1", "redoubt failover unplanned shop"})
	d.run(typed{"t1", "redoubt failover commit shop"})
	d.write(d.t1)
	_, g, err := d.site.Status(d.ctx, d.t1)
	d.must(err)
	usual := g.Journal.MaxBytes

	d.t2.Kill()
	for written := uint64(0); written < usual+16<<20; written += uint64(len(d.image)) {
		d.nextWrite()
		d.put(g.Disks[0], d.image, 0)
	}
	d.awaitOutput(typed{"t1", "redoubt status"}, "redoubt node alone")
	d.t1.Kill()
	d.boot(d.t1)
	d.awaitOutput(typed{"t1", "redoubt status shop"}, "copy the disks with nbdcopy")

	d.boot(d.t2)
	d.holds(d.served(d.t1), d.image)
	d.write(d.t1)
	d.run(typed{"t2", "redoubt export --to shop.img shop/data"})
	d.imageIs(d.dir+"/shop.img", hashOf(d.image))
	d.until(func() bool {
		var size uint64
		files, _ := filepath.Glob(data + "/exports/shop/*/journal/*")
		for _, name := range files {
			if fi, err := os.Stat(name); err == nil {
				size += uint64(fi.Size())
			}
		}
		return len(files) > 0 && size < usual+8<<20
	})
}
