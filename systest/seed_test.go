package systest

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

// waitingBed is a site whose first copy waits, as both sides say.
func waitingBed(t *testing.T, o site.Options, firstCopy string, disks ...redoubt.Disk) *bed {
	b := layBed(t, o, oracle.DefaultMix(), disks...)
	b.groupSays("link: {first_copy: " + firstCopy + "}")
	b.start()
	for _, n := range b.site.Nodes() {
		b.healthSays(n, "first-copy-waits", firstCopy+", so there is no recovery point")
	}
	b.serve(b.sourceGroup())
	return b
}

// groupSays adds a line to the group's configuration.
func (b *bed) groupSays(line string) {
	b.reconfigure("      disks:\n", "      "+line+"\n      disks:\n")
}

func (b *bed) exportSeed(name string) string {
	b.Helper()
	path := filepath.Join(b.dir, name)
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "seed", "export", groupName, path))
	return path
}

// importSeed does what an operator does: again, while nodes are away.
func (b *bed) importSeed(n *site.Node, path string) {
	b.Helper()
	b.wait(n, "the import", func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		return b.site.Call(b.ctx, n, nil, "seed", "import", path)
	})
}

// firstPointIsTheModel waits for the end of the first copy; nobody writes.
func (b *bed) firstPointIsTheModel() {
	b.Helper()
	n := b.site.Targets[0]
	b.inStateAt(n, "Protected")
	b.inStateAt(b.site.Source, "Protected")
	r := &adminv1.TestFailoverResponse{}
	b.must(b.site.Call(b.ctx, n, r, "failover", "test", groupName))
	b.judge(r.Export.Disks, b.head())
	b.must(b.site.Call(b.ctx, n, nil, "failover", "cleanup", groupName, r.Export.Id))
}

func (b *bed) counted(h *lan.Host) lan.Count {
	b.Helper()
	c, err := h.Count()
	b.must(err)
	return c
}

// A seeded disk that has not changed costs at most 1 % of its size, in both directions
// together, as the kernel counts it at the source. The source is off during the import: what
// it says each second meanwhile would count a slow machine against it.
func TestSeededDiskShipsAlmostNothing(t *testing.T) {
	const size = 96 << 20
	o := site.Options{}
	host := newLAN(t, &o, 1500, 0).Host(atSource)
	b := waitingBed(t, o, "seed", redoubt.Disk{ID: 1, Name: "a", Size: size})
	file := b.exportSeed("seed")
	b.site.Source.Kill()
	b.importSeed(b.site.Targets[1], file)
	b.noPoint(b.site.Targets[1], "latest")
	b.must(b.site.Source.Start())
	g := b.inStateAt(b.site.Source, "Protected")
	c := b.counted(host)
	verdict(t, "a disk of %d bytes: %d were sent and %d received since the host was made (%.3f %%)", size, c.Sent, c.Received, 100*float64(c.Sent+c.Received)/size)
	if c.Sent+c.Received > size/100 || g.Copy.DifferingBytes != 0 {
		t.Errorf("too much was shipped; %d bytes differed", g.Copy.DifferingBytes)
	}
	b.firstPointIsTheModel()
	for _, inSeed := range []string{"1:1", "1:16", "2:16"} {
		b.noPoint(b.site.Targets[0], inSeed)
	}
}

// Neither a seed nor the nodes that have imported it show the disk's content. The search finds it at
// a site without keys, whose seeds have the format of earlier versions.
func TestSeedRevealsNothing(t *testing.T) {
	for _, plain := range []bool{false, true} {
		t.Run(fmt.Sprint("plain=", plain), func(t *testing.T) {
			b := waitingBed(t, site.Options{Unencrypted: plain}, "seed", redoubt.Disk{ID: 1, Name: "a", Size: 2 << 20})
			m := &markerBed{abroad: &abroad{bed: b}, tag: []byte(rand.Text()), written: map[string][]byte{}, seen: map[string]bool{}}
			m.mark(b.sourceGroup().Disks[0], "protected")
			file, n := b.exportSeed("seed"), b.site.Targets[0]
			b.importSeed(n, file)
			if g := b.inStateAt(b.site.Source, "Protected"); g.Copy.DifferingBytes != 0 {
				t.Errorf("%d bytes differed from the seed", g.Copy.DifferingBytes)
			}
			b.must(m.searchFile(file))
			inSeed := len(m.seen)
			m.search()
			if onNodes := len(m.seen) - inSeed; (inSeed > 0) != plain || (onNodes > 0) != plain {
				t.Errorf("the search found:\n%s", m.sightings())
			}
		})
	}
}

// R5, T1: a seed is written under load, grows stale, comes truncated, damaged and twice, and
// both the node that imports it and the source are killed.
func TestSeedMishaps(t *testing.T) {
	b := waitingBed(t, site.Options{}, "seed", redoubt.Disk{ID: 1, Name: "a", Size: 96 << 20}, redoubt.Disk{ID: 2, Name: "b", Size: 6<<20 + 512})
	stop := b.steadyLoad()
	older, file := b.exportSeed("older"), b.exportSeed("seed")
	b.must(stop())
	b.refusal(b.site.Source, "choose a new file name", "seed", "export", groupName, file)
	whole, err := os.ReadFile(file)
	b.must(err)
	damaged := slices.Clone(whole)
	damaged[len(whole)/2] ^= 1
	n, bad := b.site.Targets[0], filepath.Join(b.dir, "bad")
	for why, content := range map[string][]byte{"is truncated": whole[:len(whole)/2], "is damaged": damaged, "is not a Redoubt seed": whole[1:]} {
		b.must(os.WriteFile(bad, content, 0o600))
		b.refusal(n, why, "seed", "verify", bad)
		b.importFails(n, bad, why)
		b.noPoint(n, "latest")
	}
	for _, n := range b.site.Nodes() {
		b.healthSays(n, "seeding", "there is no recovery point")
	}
	b.change(200)
	b.site.Source.Kill()
	b.must(b.site.Source.Start())
	b.healthSays(b.site.Source, "seeding", "there is no recovery point")

	trap := filepath.Join(b.dir, "trap") // for whichever node owns the group
	b.must(os.WriteFile(trap, []byte("target.delta.committed"), 0o600))
	for _, n := range b.site.Targets {
		n.Kill()
		n.Env = []string{crashpoint.EnvFile + "=" + trap}
		b.must(n.Start())
	}
	dead := func(n *site.Node) bool { return !n.Alive() }
	b.until(func() bool {
		return slices.ContainsFunc(b.site.Targets, dead) || b.site.Call(b.ctx, n, nil, "seed", "import", file) == nil
	})
	i := slices.IndexFunc(b.site.Targets, dead)
	if i < 0 {
		t.Fatal("no node was killed in the import")
	}
	b.killed(b.site.Targets[i])
	b.must(b.site.Targets[i].Start())
	b.noPoint(b.other(b.site.Targets[i]), "latest")
	b.importSeed(n, file)
	b.importSeed(n, file)
	b.firstPointIsTheModel()
	b.must(b.site.Call(b.ctx, n, nil, "seed", "import", file, "--wait"))
	b.importFails(n, older, "has recovery points")
	b.refusal(b.site.Source, "first copy is already complete", "seed", "export", groupName, bad+"2")
	if g := b.sourceGroup(); g.Epoch != 2 || g.Copy.DifferingBytes == 0 {
		t.Errorf("epoch %d, copy %v", g.Epoch, g.Copy)
	}
	b.firstPointIsTheModel()
}

func (b *bed) importFails(n *site.Node, path, why string) {
	b.Helper()
	b.wait(n, "the refusal: "+why, func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		err := b.site.Call(b.ctx, n, nil, "seed", "import", path)
		if err == nil {
			b.Fatalf("the seed was imported, want: %s", why)
		}
		if !strings.Contains(err.Error(), why) {
			return err
		}
		return nil
	})
}

// A seed of a namesake is refused. Half a seed takes over from a copy that is too slow, a
// disk grows, and the rest comes over the link while clients write.
func TestSeedGivenUpHalfway(t *testing.T) {
	d := redoubt.Disk{ID: 1, Name: "a", Size: 48 << 20}
	namesake := waitingBed(t, site.Options{Unencrypted: true}, "seed", d)
	foreign := namesake.exportSeed("seed")
	for _, n := range namesake.site.Nodes() {
		n.Kill()
	}

	b := layBed(t, site.Options{}, oracle.DefaultMix(), d)
	b.groupSays("link: {limit: 32KiB}")
	b.start()
	n := b.site.Targets[0]
	b.heldBack(n, "link.limit")
	b.importFails(n, foreign, "another group")
	file := b.exportSeed("seed")
	b.must(os.Truncate(file, 16<<20))
	b.importFails(n, file, "is truncated")
	b.healthSays(b.site.Source, "seeding", "redoubt resync")
	b.must(b.site.Source.Stop(patience))
	b.reconfigure("32KiB", "unlimited")
	b.must(b.site.Source.Start())
	b.healthSays(b.site.Source, "seeding", "redoubt resync")
	b.must(os.Truncate(b.site.Disks[0].Path, 52<<20))
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "disk", "grow", groupName, "a"))
	stop := b.overwriteAtRandom(d.Size)
	b.must(b.site.Call(b.ctx, n, nil, "resync", groupName))
	b.inStateAt(b.site.Source, "Protected")
	stop()
	b.sameAtBothSites()
}

// While the first copy waits, more is written than the journal holds, and none of it is shipped.
func TestFirstCopyAtATime(t *testing.T) {
	const far = "2200-01-01T00:00:00Z"
	b := waitingBed(t, site.Options{JournalMax: "8MiB", Segment: "1MiB", OnFull: "block", FullWait: "10m"}, far, redoubt.Disk{ID: 1, Name: "a", Size: 24 << 20})
	for b.sourceGroup().Disks[0].GetFigures().GetWriteBytes() < 16<<20 {
		b.change(200)
	}
	b.committed(b.head().LSN)
	if got := b.shipped(); got != 0 {
		t.Errorf("%d bytes of writes were shipped", got)
	}
	b.noPoint(b.site.Targets[0], "latest")
	b.noPoint(b.site.Targets[0], b.head().String())
	b.site.Source.Kill()
	at := time.Now().Add(4 * time.Second).Truncate(time.Second)
	b.reconfigure(far, at.Format(time.RFC3339))
	b.must(b.site.Source.Start())
	b.wait(b.site.Source, "the copy to begin", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetLink().GetRawBytes() == 0 {
			return fmt.Errorf("%v", g.GetDelays())
		}
		return nil
	})
	if early := time.Until(at); early > 0 {
		t.Errorf("it began %s early", early)
	}
	b.firstPointIsTheModel()
}

// The keys of the link reach a group that runs.
func TestFirstCopyAndLimitAtRunTime(t *testing.T) {
	b := newBedWith(t, site.Options{}, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: 3 << 20})
	image, n := filepath.Join(b.dir, "shop.img"), b.site.Targets[0]
	b.must(site.MakeRaw(image, 24<<20, b.seed))
	then := func(ok func(*adminv1.Group) bool, command ...string) {
		b.Helper()
		b.must(b.site.Call(b.ctx, b.site.Source, nil, command...))
		b.wait(n, fmt.Sprint("the effect of ", command), func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
			if !slices.ContainsFunc(st.Groups, func(g *adminv1.Group) bool { return g.Id == "shop" && ok(g) }) {
				return fmt.Errorf("%v", st.Groups)
			}
			return nil
		})
	}
	then(func(g *adminv1.Group) bool { return g.GetDelays().GetFirstCopy() == "for a seed" },
		"protect", image, "--group", "shop", "--set", "link.first_copy=seed", "--set", "link.limit=mon-fri 16KiB, 20KiB")
	then(func(g *adminv1.Group) bool { return g.GetDelays().GetLimit() != "" }, "group", "set", "shop", "link.first_copy=now")
	then(func(g *adminv1.Group) bool { return g.State == "Protected" }, "group", "set", "shop", "link.limit=unlimited")

	b.must(site.MakeRaw(image+"2", 24<<20, b.seed))
	adding := func(g *adminv1.Group) bool {
		return slices.ContainsFunc(g.GetHealth().GetReasons(), func(r *adminv1.HealthReason) bool { return r.Code == "adding-disk" })
	}
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "group", "set", "shop", "link.limit=16KiB"))
	then(adding, "disk", "add", "shop", "logs="+image+"2")
	then(func(g *adminv1.Group) bool { return !adding(g) }, "group", "set", "shop", "link.limit=unlimited")
}
