package systest

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// The example values of the runbooks.
const (
	exampleTime   = "2026-03-01T12:00:00Z"
	exampleBranch = "unstored-2-k7q2mx4a"
	exampleSize   = "20G"
)

// drill is a reader of the runbooks who knows what the disk must hold.
type drill struct {
	*reader
	t1, t2 *site.Node
	image  []byte
	writes int
}

// Every command block of the failover runbooks is run as it is printed, on a site that the tutorial has set up.
func TestFailoverRunbooks(t *testing.T) {
	r := newReader(t, "planned-failover", "primary-lost", "failback", "production-node-lost", "replace-host", "replace-disk")
	d := &drill{reader: r, t1: r.site.Targets[0], t2: r.site.Targets[1], image: r.setUpSite()}
	d.withoutTakeovers(d.t1)
	d.run(typed{"t1", "redoubt host label host1 env=prod"})
	gold, err := os.ReadFile("../packaging/policies/gold.yaml")
	d.must(errors.Join(err, os.WriteFile(d.dir+"/gold.yaml", gold, 0o600)))
	d.run(typed{"t1", "redoubt policy put gold.yaml"})
	d.run(typed{"host1", "redoubt group set shop --label tier=gold memory=32MiB nbd.listen=127.0.0.1:0"})
	d.atHome()

	for _, runbook := range []func(){d.practise, d.moveOnPurpose, d.loseSiteAndReturn, d.loseProduction, d.replaceHost, d.replaceDisk} {
		began := time.Now()
		runbook()
		t.Log("took", time.Since(began).Round(time.Millisecond))
	}
	d.followedAll()
	d.shows(d.run(typed{"host1", "redoubt config show shop"}), "label tier gold", "journal.max 16GiB policy gold", "memory 32MiB command")
	d.shows(d.run(typed{"t1", "redoubt policy explain shop"}), "tier=gold")
	d.leave()
}

func (d *drill) practise() {
	earlier := d.markTime()
	d.write(d.host)
	d.opened(d.run(typed{"t1", "redoubt failover test shop --at " + exampleTime}), earlier)
	d.run(typed{"t1", "redoubt failover cleanup shop"})
}

func (d *drill) moveOnPurpose() {
	d.follow("planned-failover", map[string]func(string){"failover commit": func(string) { d.write(d.t1) }})
	d.atHome()
}

func (d *drill) loseSiteAndReturn() {
	d.loseSite()
	d.boot(d.host)
	d.inStateAt(d.host, "Fenced")
	d.awaitOutput(typed{"t1", "redoubt failover receipt shop"}, "all lost writes were counted") // the host reports its lost writes only after it has been fenced
	d.follow("failback", nil)
	d.atHome()
}

// loseSite kills the host, and fails over to the point before its last write.
func (d *drill) loseSite() {
	d.write(d.host)
	earlier := d.markTime()
	d.write(d.host)
	d.host.Kill()
	d.follow("primary-lost", map[string]func(string){
		"failover unplanned": func(out string) { d.opened(out, d.image) },
		"failover change":    func(out string) { d.opened(out, earlier) },
	})
	d.image = earlier
	d.write(d.t1)
}

// loseProduction moves production from t1, which dies with a write that it could not store, to t2.
// If there is a standby, it loses its log, and so cannot take over.
func (d *drill) loseProduction() {
	d.host.Kill()
	d.run(typed{"t1", "redoubt failover unplanned shop"})
	d.write(d.t1)
	before := d.wait(d.t1, "a standby, if one is wanted", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if p := g.GetProduction(); p.GetFlush() == "site" && p.GetStandby() == "" {
			return fmt.Errorf("%v", p)
		}
		return nil
	})
	stored := slices.Clone(d.image)
	client, err := oracle.Dial(d.ctx, before.Disks[0].Socket, before.Disks[0].Export)
	d.must(err)
	others := d.site.Targets[1:]
	for _, n := range others {
		d.must(n.Signal(syscall.SIGSTOP))
	}
	block, at := d.nextWrite()
	go func() { _ = client.Write(block, at, true) }() // With a standby, it gets no reply.
	d.wait(d.t1, "the write to be in the journal", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetHead().GetLsn() == before.Head.Lsn {
			return fmt.Errorf("head %v", g.GetHead())
		}
		return nil
	})
	d.t1.Kill()
	for _, n := range others {
		n.Kill() // so that it does not receive what is still in its sockets
		d.must(os.RemoveAll(n.Dir + "/data/standby"))
		d.must(n.Start())
	}
	unstored := d.image
	d.image = stored
	d.awaitOutput(typed{"t2", "redoubt status shop"}, "node t1, which serves them, does not respond")
	if before.Production.Standby != "" {
		_, err := d.site.Wait(d.ctx, d.t2, 2*patience, "the standby to give up", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
			if g.GetProduction().GetTakeoverError() == "" {
				return fmt.Errorf("%v", g.GetProduction())
			}
			return nil
		})
		d.must(err)
		d.awaitOutput(typed{"t2", "redoubt status shop"}, "cannot take over")
	}
	d.follow("production-node-lost", nil, 1, 2, 3)
	d.holds(d.served(d.t2), d.image)

	d.boot(d.t1)
	d.until(func() bool {
		out, _ := d.try(typed{"t2", "redoubt branch list shop"})
		d.fill[exampleBranch] = regexp.MustCompile(`unstored-\d\S+`).FindString(out)
		return d.fill[exampleBranch] != ""
	})
	d.follow("production-node-lost", nil, 4)
	d.imageIs(d.dir+"/shop.img", hashOf(unstored))
}

// replaceHost begins while production is at t2 and the host is dead.
func (d *drill) replaceHost() {
	image := d.dir + "/srv/images/data.img"
	d.reinstallHost()
	d.must(os.Remove(image))
	var err error
	d.host.Addr, err = d.site.NewAddr()
	d.must(err)

	waits := []string{"data (4.0 MiB)", "redoubt group adopt shop data=" + image}
	d.follow("replace-host", map[string]func(string){
		"token create": func(out string) { d.fill["TOKEN"] = strings.TrimSpace(out) },
		"join": func(out string) {
			d.shows(out, waits...)
			d.shows(d.run(typed{"host1", "redoubt status"}), waits...)
			d.awaitOutput(typed{"t2", "redoubt status"}, waits[1]) // t2's copy of the catalog may be behind
			out, _ = d.try(typed{"t2", "redoubt reverse shop --timeout 1s"})
			d.shows(out, waits...)

			other := bytes.Repeat([]byte("precious"), len(d.image)/8)
			d.must(os.WriteFile(d.dir+"/srv/other.img", other, 0o600))
			d.refuses(typed{"host1", "redoubt group adopt shop /srv/other.img"}, "holds data")
			d.refuses(typed{"host1", "redoubt group adopt shop /srv/typo.img"}, "--create")
			d.refuses(typed{"host1", "redoubt group adopt shop logs=/srv/logs.img --create"}, waits[0])
			d.imageIs(d.dir+"/srv/other.img", hashOf(other))
		},
		"group adopt": func(out string) {
			d.shows(out, "tier=gold", "memory=32MiB", "redoubt group set shop nbd.listen=127.0.0.1:0")
		},
	})
	d.atHome()
}

func (d *drill) replaceDisk() {
	d.loseSite()
	d.boot(d.host)
	d.fill[exampleSize] = fmt.Sprint(len(d.image))
	d.follow("replace-disk", nil)
	d.atHome()
}

// leave runs the first commands of docs/guides/remove.md, up to the removal of the package.
func (d *drill) leave() {
	d.write(d.host)
	d.unused("shop")
	branches := &adminv1.ListBranchesResponse{}
	d.must(d.site.Call(d.ctx, d.host, branches, "branch", "list", "shop"))
	for _, b := range branches.Branches {
		d.run(typed{"host1", "redoubt branch remove shop --yes " + b.Id})
	}
	page, err := os.ReadFile("../docs/guides/remove.md")
	d.must(err)
	_, section, _ := bytes.Cut(page, []byte("\n## Remove Redoubt\n"))
	section, _, _ = bytes.Cut(section, []byte("\n## "))
	d.must(os.WriteFile(d.dir+"/leave.md", section, 0o600))
	forget := typed{"t1", "redoubt group forget shop"}
	d.refuses(forget, "the group is still in use (Protected)")
	for _, c := range readBlocks(d.T, d.dir+"/leave.md")[0].commands {
		d.run(c)
		if strings.Contains(c.line, "group remove") || strings.Contains(c.line, "group delete") {
			d.refuses(forget, "the group still has recovery points")
			d.shows(d.run(typed{"t1", "redoubt status"}), "to remove the group, run redoubt group unprotect shop --delete-points")
		}
	}
	pending := d.run(typed{"t1", "redoubt request list"}) // A new site delays deletions.
	for _, action := range []string{"delete all recovery points of group shop", "forget group shop", "remove the host source/host1"} {
		d.shows(pending, action)
	}
	d.imageIs(d.dir+"/srv/images/data.img", hashOf(d.image))
}

// markTime makes the present the example time, and returns what the disk holds now.
func (d *drill) markTime() []byte {
	d.write(d.host)
	d.fill[exampleTime] = time.Now().UTC().Format(time.RFC3339Nano)
	return slices.Clone(d.image)
}

// served waits until n serves the disk for writing.
func (d *drill) served(n *site.Node) *adminv1.Disk {
	d.Helper()
	return d.wait(n, "the disk at "+n.Name, func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if len(g.GetDisks()) != 1 || g.Disks[0].Socket == "" || g.Disks[0].ReadOnly {
			return fmt.Errorf("state %s, health %v", g.GetState(), g.GetHealth())
		}
		return nil
	}).Disks[0]
}

// write changes a block of production, which n has, and waits until that is stored.
func (d *drill) write(n *site.Node) {
	d.Helper()
	d.holds(d.served(n), d.image)
	d.writeTo(d.served(n))
	d.wait(n, "the write to be stored", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetCommitted().GetLsn() < g.GetHead().GetLsn() {
			return fmt.Errorf("head %v, stored %v", g.GetHead(), g.GetCommitted())
		}
		return nil
	})
}

func (d *drill) writeTo(x *adminv1.Disk) {
	block, at := d.nextWrite()
	d.put(x, block, at)
}

// nextWrite changes a block of the expected image, and returns it.
func (d *drill) nextWrite() (block []byte, at uint64) {
	d.writes++
	block, at = bytes.Repeat([]byte{byte(d.writes)}, 4096), uint64(d.writes)<<16
	copy(d.image[at:], block)
	return block, at
}

func hashOf(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }

func (d *drill) holds(x *adminv1.Disk, want []byte) {
	d.Helper()
	if d.hash(x) != hashOf(want) {
		d.Fatalf("the disk at %s has other content than was written", x.Socket)
	}
}

// opened checks the disk whose address a command has printed.
func (d *drill) opened(out string, want []byte) {
	d.Helper()
	m := regexp.MustCompile(`nbd\+unix:///(\S+)\?socket=(\S+)`).FindStringSubmatch(out)
	if m == nil {
		d.Fatalf("no address of a disk in:\n%s", out)
	}
	d.holds(&adminv1.Disk{Export: m[1], Socket: m[2], Size: uint64(len(want))}, want)
}

// awaitOutput repeats a command until it prints the text.
func (d *drill) awaitOutput(c typed, text string) {
	d.Helper()
	d.until(func() bool {
		out, _ := d.try(c)
		return strings.Contains(out, text)
	})
}

// atHome checks that the host has production, with every write, and is protected.
func (d *drill) atHome() {
	d.Helper()
	d.linked("shop")
	d.holds(d.served(d.host), d.image)
}

// A purge keeps data_dir. Setting a node up on it is refused at once, unless it joins its own site again.
// A host that is installed again adopts the disks that have survived it.
func TestStartingOver(t *testing.T) {
	r := newReader(t)
	image := r.setUpSite()
	r.linked("shop")
	t3 := r.site.Targets[2]
	r.purge(t3)
	r.fill["TOKEN"] = strings.TrimSpace(r.run(typed{"t1", "redoubt token create --role target --name t3"}))
	r.shows(r.run(typed{"t3", "redoubt join TOKEN"}), "t3 is a node")

	for _, n := range r.site.Nodes() {
		r.purge(n)
	}
	for _, c := range []typed{{"t1", "redoubt site init"}, {"t2", "redoubt join NODE-TOKEN"}, {"t3", "redoubt join NODE-TOKEN"}} {
		n, err := r.site.Node(c.machine)
		r.must(err)
		r.refuses(c, "the directory holds the data of node "+n.Name+", which belongs to another site")
		r.must(os.Rename(n.Dir+"/data", n.Dir+"/data.old"))
		r.noteTokens(r.run(c)) // the refusal has not used the token up
	}
	r.run(typed{"host1", "redoubt join HOST-TOKEN"}) // it keeps its group, which is copied to the new site
	r.linked("shop")
	r.inStateAt(t3, "Protected")

	rejoin := func() {
		r.reinstallHost()
		r.fill["TOKEN"] = strings.TrimSpace(r.run(typed{"t1", "redoubt token create --name host1"}))
		r.shows(r.run(typed{"host1", "redoubt join TOKEN"}), "Group shop needs these disks")
	}
	adopt := typed{"host1", "redoubt group adopt shop /srv/images/data.img"}
	rejoin()
	r.refuses(typed{"host1", "redoubt group adopt shop /srv/new.img --create"}, "failover unplanned shop")
	r.shows(r.run(adopt), "redoubt resync shop")
	r.inStateAt(r.site.Targets[0], "ResyncRequired")
	r.run(typed{"t1", "redoubt resync shop --wait"})
	r.linked("shop")

	rejoin()
	r.run(typed{"t1", "redoubt failover unplanned shop"})
	r.run(typed{"t1", "redoubt failover commit shop"})
	r.refuses(adopt, "holds data")
	r.run(typed{"host1", adopt.line + " --overwrite"})
	r.run(typed{"t1", "redoubt reverse shop --wait"})
	r.imageIs(r.dir+"/srv/images/data.img", hashOf(image))
}
