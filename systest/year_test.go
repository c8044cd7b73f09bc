package systest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// I1 to I6: what happens in an ordinary year, in random order: mounts that are
// missing at boot, a clone, a typo, other addresses, a client that was not stopped.
// After each of it every point of before is there, the newest one is the disks', and
// health is Normal again; while something is lost it is not. `make siteyear ROUNDS=10`.
func TestSiteYear(t *testing.T) {
	for i := range rounds(1) {
		t.Run(fmt.Sprintf("year %d", i+1), func(t *testing.T) {
			o := site.Options{JournalDir: filepath.Join(t.TempDir(), "journal")}
			y := &year{cycle: &cycle{bed: newBedOf(t, o), epoch: 1}}
			y.ends = "check that data_dir is correct and mounted"
			days := append([]day(nil), ordinaryDays...)
			y.rng.Shuffle(len(days), func(i, j int) { days[i], days[j] = days[j], days[i] })
			if *judgeRounds == 0 {
				days = days[:sized(5, 2)]
			}
			defer func() { verdict(t, "seed %d, %v, %d points kept", y.seed, y.passed, len(y.past)) }()
			y.allIsWell()
			for _, d := range days {
				y.Logf("---- %s", d.name)
				y.passed = append(y.passed, d.name)
				d.happens(y)
				y.allIsWell()
			}
		})
	}
}

// year is a site to which an administrator's year happens.
type year struct {
	*cycle
	past   []redoubt.Position // one of each day
	passed []string
}

// day is something that happens, and is mended again.
type day struct {
	name    string
	happens func(*year)
}

const cloned = "the protected machine is cloned"

var ordinaryDays = []day{
	{"a client stays over a planned failover", (*year).clientStays},
	{"the journal is not mounted at boot", (*year).journalNotMounted},
	{"two nodes boot without their data", (*year).dataNotMounted},
	{"a disk comes late", (*year).diskIsLate},
	{"a typo, and a reload", (*year).typo},
	{"the site gets other addresses", (*year).otherAddresses},
	{cloned, (*year).clone},
	{"two nodes are off", (*year).twoNodesOff},
	{"power fails everywhere", (*year).powerFails},
	{"a node gets a new disk", (*year).newNodeDisk},
	{"certificates are renewed", (*year).certificates},
}

// allIsWell holds what must be true on any ordinary day.
func (y *year) allIsWell() {
	y.Helper()
	y.change(30)
	y.anchorAt(y.site.Source, y.relay, false)
	y.committed(y.head().LSN)
	for _, n := range y.site.Nodes() {
		y.healthy(n)
	}
	newest := y.head()
	y.judgeSource()
	y.judgePoint(y.target(), newest)
	for range min(2, len(y.past)) {
		y.judgePoint(y.target(), y.past[y.rng.IntN(len(y.past))])
	}
	y.past = append(y.past, newest)
}

// healthy waits until a node says that all is well. A clone that was switched off is
// told of for some minutes more.
func (y *year) healthy(n *site.Node) {
	y.Helper()
	y.wait(n, "health Normal at "+n.Name, func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		for _, r := range g.GetHealth().GetReasons() {
			if r.Code != "second-host" || !slices.Contains(y.passed, cloned) {
				return fmt.Errorf("%v", r)
			}
		}
		if g.GetHealth().GetLevel() == "" {
			return errors.New("nothing is said")
		}
		return nil
	})
}

// judgeSource compares the source's own exports with the model's head.
func (y *year) judgeSource() {
	y.Helper()
	_, g, err := y.site.Status(y.ctx, y.site.Source)
	y.must(err)
	y.judge(g.Disks, y.head())
}

func (y *year) target() *site.Node { return y.site.Targets[y.rng.IntN(len(y.site.Targets))] }

// notNormal waits until a node says that the group is not well.
func (y *year) notNormal(n *site.Node) {
	y.Helper()
	y.wait(n, "health to tell the truth at "+n.Name, func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if l := g.GetHealth().GetLevel(); l == "" || l == "Normal" {
			return fmt.Errorf("health is %q", l)
		}
		return nil
	})
}

// away takes a folder or file from its place, as a mount that is missing does, and
// returns the way back.
func (y *year) away(path string, folder bool) (back func()) {
	y.Helper()
	kept := path + ".kept"
	y.must(os.Rename(path, kept))
	if folder {
		y.must(os.Mkdir(path, 0o700))
	}
	return func() {
		y.Helper()
		y.must(errors.Join(os.RemoveAll(path), os.Rename(kept, path)))
	}
}

func (y *year) clientStays() {
	y.Helper()
	_, g, err := y.site.Status(y.ctx, y.site.Source)
	y.must(err)
	x := disk(y.T, g.Disks, y.disks[0].Name)
	old, err := oracle.Dial(y.ctx, x.Socket, x.Export)
	y.must(err)
	defer old.Close()
	prod := y.target()
	y.must(y.site.Call(y.ctx, prod, nil, "failover", "planned", groupName, "--node", prod.Name))
	_, g, err = y.site.Status(y.ctx, prod)
	y.must(err)
	y.judge(g.Disks, y.head())
	e := redoubt.Epoch(g.Epoch)
	y.must(y.model.Fork(e, y.head()))
	there := y.attach(e, g.Disks)
	y.overwrite(there, 50)
	y.must(y.site.Call(y.ctx, prod, nil, "failover", "commit", groupName))
	y.wait(prod, "the way back to begin by itself", inSync)
	y.anchorAt(prod, there, true)
	r := &adminv1.FailbackResponse{}
	y.must(y.site.Call(y.ctx, prod, r, "failback", groupName))
	y.settle(redoubt.Epoch(r.Epoch), redoubt.Position{Epoch: e, LSN: y.model.Head(e)})
	if err := old.Write(make([]byte, 4096), 0, false); err == nil {
		y.Fatal("a client of before the failover writes again")
	}
}

func (y *year) journalNotMounted() {
	y.Helper()
	y.site.Source.Kill()
	back := y.away(y.site.JournalDir, true)
	y.must(y.site.Source.Start())
	y.notNormal(y.site.Source)
	_, g, err := y.site.Status(y.ctx, y.site.Source)
	y.must(err)
	for _, d := range g.Disks {
		if c, err := oracle.Dial(y.ctx, d.Socket, d.Export); err == nil {
			y.Fatalf("disk %s is served without its journal: %v", d.Name, c.Close())
		}
	}
	y.site.Source.Kill()
	back()
	y.must(y.site.Source.Start())
	y.serving()
}

func (y *year) dataNotMounted() {
	y.Helper()
	for _, n := range y.site.Targets {
		n.Kill()
	}
	third := y.rng.IntN(3)
	var back []func()
	empty := append(append([]*site.Node(nil), y.site.Targets[:third]...), y.site.Targets[third+1:]...)
	for _, n := range empty {
		back = append(back, y.away(filepath.Join(n.Dir, "data"), true))
	}
	for range 1 + y.rng.IntN(3) { // systemd starts them again
		for _, n := range empty {
			n.Kill()
			y.must(n.Start())
		}
		y.nap(4000)
	}
	y.notNormal(y.site.Source)
	y.must(y.site.Targets[third].Start())
	y.nap(4000)
	for i, n := range empty {
		n.Kill()
		back[i]()
		y.must(n.Start())
	}
}

func (y *year) diskIsLate() {
	y.Helper()
	y.site.Source.Kill()
	back := y.away(y.site.Disks[0].Path, false)
	y.must(y.site.Source.Start())
	y.notNormal(y.site.Source)
	back()
	y.serving() // nobody has to start anything
}

func (y *year) typo() {
	y.Helper()
	disks := y.site.Disks
	y.must(y.site.SetDisks(append(append([]site.Disk(nil), disks...), site.Disk{Name: "typo", Path: filepath.Join(y.dir, "tpyo")})...))
	y.must(y.site.Source.Signal(syscall.SIGHUP))
	y.nap(3000)
	y.change(20)
	y.must(y.site.SetDisks(disks...))
	y.must(y.site.Source.Signal(syscall.SIGHUP))
	y.nap(1000)
	y.serving()
}

func (y *year) otherAddresses() {
	y.Helper()
	for _, n := range y.site.Nodes() {
		n.Kill()
	}
	y.must(y.site.Move(y.site.Targets...))
	for _, n := range y.site.Nodes() {
		y.must(n.Start())
	}
	y.serving()
}

// The clone has all that the original has but for its address.
func (y *year) clone() {
	y.Helper()
	s := y.site.Source
	y.must(s.Stop(patience))
	copied := filepath.Join(y.dir, "clone")
	y.must(os.Mkdir(copied, 0o700))
	defer os.RemoveAll(copied)
	text, err := os.ReadFile(s.Config())
	y.must(err)
	moved := []string{s.Addr, strings.Replace(s.Addr, y.site.Loopback, site.NewLoopback(), 1), s.Dir, filepath.Join(copied, "s1"), y.site.JournalDir, filepath.Join(copied, "journal")}
	for _, dir := range []string{s.Dir, y.site.JournalDir} {
		out, err := exec.Command("cp", "-a", "--sparse=always", dir, copied).CombinedOutput()
		if err != nil {
			y.Fatalf("cp: %v: %s", err, out)
		}
	}
	for _, d := range y.site.Disks {
		y.must(site.CopyFile(y.ctx, d.Path, filepath.Join(copied, d.Name)))
		moved = append(moved, d.Path, filepath.Join(copied, d.Name))
	}
	config := filepath.Join(copied, "redoubtd.yaml")
	y.must(os.WriteFile(config, []byte(strings.NewReplacer(moved...).Replace(string(text))), 0o600))
	y.must(s.Start())
	y.serving()
	y.change(20)
	y.committed(y.head().LSN)
	clone := y.launch(filepath.Join(binDir, "redoubtd"), "--config", config)
	y.healthIs(s, "Critical", "second-host")
	clone.runs()
	y.change(20)
	y.committed(y.head().LSN) // the original goes on
	y.must(clone.Process.Kill())
	_ = clone.wait()
}

func (y *year) twoNodesOff() {
	y.Helper()
	on := y.rng.IntN(3)
	for i, n := range y.site.Targets {
		if i != on {
			n.Kill()
		}
	}
	y.notNormal(y.site.Targets[on])
	y.notNormal(y.site.Source)
	for i, n := range y.site.Targets {
		if i != on {
			y.must(n.Start())
		}
	}
}

func (y *year) powerFails() {
	y.Helper()
	for _, n := range y.site.Nodes() {
		n.Kill()
	}
	for _, n := range y.site.Nodes() {
		y.must(n.Start())
	}
	y.serving()
}

// The machine of a node that lost its disk is the same: name and certificate are new.
func (y *year) newNodeDisk() {
	y.Helper()
	gone := y.target()
	at := y.other(gone)
	gone.Kill()
	y.must(os.RemoveAll(filepath.Join(gone.Dir, "data")))
	y.notNormal(at)
	n, err := y.site.Replace(y.ctx, gone, at)
	y.must(err)
	y.must(n.Start())
	y.must(y.site.Call(y.ctx, at, nil, "node", "add", n.Name))
	y.until(func() bool { // on a busy machine the others seem away for a moment, and then it is refused
		err := y.site.Call(y.ctx, at, nil, "node", "replace", gone.Name, n.Name, "--accept-loss")
		if err != nil {
			y.Log(err)
		}
		return err == nil
	})
	y.healed(at, gone)
}

func (y *year) certificates() {
	y.Helper()
	for _, n := range y.site.Nodes() {
		role := "target"
		if n == y.site.Source {
			role = "source"
		}
		fresh := filepath.Join(y.dir, "fresh")
		y.must(y.site.Issue(y.ctx, role, n.Name, fresh))
		for _, f := range []string{"node.crt", "node.key"} {
			y.must(os.Rename(filepath.Join(fresh, f), filepath.Join(n.Dir, "id", f)))
		}
		y.must(os.RemoveAll(fresh))
		y.nap(300)
	}
}
