package systest

import (
	"bytes"
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// attackDrill is a drill whose disk has photos and documents on ext4.
type attackDrill struct {
	*drill
	files     map[string][]byte
	encrypted []byte // the disk after the attack
	changed   int    // bytes in which that differs from image
}

// The operator rolls back, then commits an infected point of the abandoned history, and still
// reaches the clean one.
func TestRansomwareRunbook(t *testing.T) {
	d := newAttackDrill(t)
	d.run(typed{"t1", "redoubt retention lock shop 1d --yes"})
	d.refuses(typed{"t1", "redoubt rollback shop"}, "--at is required")
	d.refuses(typed{"t1", "redoubt rollback shop --at latest-clean"}, "would undo nothing")
	d.examine()
	client, err := oracle.Dial(d.ctx, d.served(d.host).Socket, "data")
	d.must(err)
	for off := 0; off < len(d.image); off += 4096 {
		if block := d.encrypted[off:][:4096]; !bytes.Equal(block, d.image[off:][:4096]) {
			d.must(client.Write(block, uint64(off), false))
			d.changed += len(block)
		}
	}
	d.must(client.Flush())
	infected, suspicions := d.examine()
	if len(suspicions) == 0 {
		t.Fatal("the attack raised no suspicion")
	}
	d.follow("ransomware", map[string]func(string){"failover test": func(out string) { d.opened(out, d.image) }}, 1)

	d.refuses(typed{"t1", "redoubt rollback shop --at latest-clean"}, "disk data is in use on host1")
	d.must(client.Close())
	d.run(typed{"t1", "redoubt rollback shop --at latest-clean --dry-run"})
	d.intact(d.served(d.host), 0)
	d.follow("ransomware", map[string]func(string){"rollback": d.rolledBack}, 2)

	d.fill["1:4711"] = infected
	d.follow("ransomware", map[string]func(string){
		"failover commit": func(string) {
			d.intact(d.served(d.t1), 0)
			d.run(typed{"t1", "redoubt reverse shop --wait"}) // The host is now a replica of the infected disk.
		},
		"failover change": func(string) { d.intact(d.served(d.t1), len(d.files)) },
		"branch list":     func(out string) { d.shows(out, infected+" history") },
	}, 3)
	d.followedAll()
	if out := d.run(typed{"t1", "redoubt branch list shop"}); regexp.MustCompile(`history.*\s0 B`).MatchString(out) {
		t.Errorf("a replaced history is shown as empty:\n%s", out)
	}
	d.refuses(typed{"t1", "redoubt failover change shop --at latest-clean"}, "name the point")
	d.opened(d.run(typed{"t1", "redoubt failover test shop --at " + infected}), d.encrypted)
	d.rolledBack(d.run(typed{"t2", "redoubt rollback shop --at " + suspicions[0].CleanPoint}))
}

func newAttackDrill(t *testing.T) *attackDrill {
	r := newReader(t)
	r.blocks = readBlocks(t, "../docs/guides/ransomware.md")
	d := &attackDrill{drill: &drill{reader: r, t1: r.site.Targets[0]}}
	tree := r.dir + "/tree"
	r.must(os.MkdirAll(tree+"/home", 0o755))
	var err error
	d.files, err = writePhotosAndDocuments(tree+"/home", 60, 1)
	r.must(err)
	untouched := make([]byte, 8<<20)
	_, _ = rand.Read(untouched) // It never fails.
	r.must(os.WriteFile(tree+"/untouched", untouched, 0o644))
	makeDisk := func(path string) []byte { // Files of the same names and sizes get the same blocks.
		tool(r.bed, "mke2fs", "-qF", "-t", "ext4", "-b", "4096", "-d", tree, path, "32M")
		image, err := os.ReadFile(path)
		r.must(err)
		return image
	}
	d.image = makeDisk(r.dir + "/srv/images/data.img")
	r.must(encryptInPlace(tree + "/home"))
	d.encrypted = makeDisk(r.dir + "/encrypted.img")
	r.protectImage()
	d.atHome()
	return d
}

// examine waits until detection has seen the host's last write, and returns that position.
func (d *attackDrill) examine() (string, []*adminv1.Suspicion) {
	head := "1:" + strconv.FormatUint(d.linked("shop").Head.Lsn, 10)
	r := &adminv1.ListSuspicionsResponse{}
	d.until(func() bool {
		time.Sleep(time.Second)
		for _, n := range d.site.Targets {
			if d.site.Call(d.ctx, n, r, "suspicion", "list", "shop") == nil && r.GetDetection().GetExaminedPoint() == head {
				return true
			}
		}
		return false
	})
	return head, r.Suspicions
}

// intact has debugfs extract the files of a disk, and checks how many equal the originals.
func (d *attackDrill) intact(x *adminv1.Disk, want int) {
	d.Helper()
	c, err := oracle.Dial(d.ctx, x.Socket, x.Export)
	d.must(err)
	image, err := io.ReadAll(io.NewSectionReader(c, 0, int64(x.Size)))
	d.must(err)
	d.must(c.Close())
	dir, equal := d.TempDir(), 0
	d.must(os.WriteFile(dir+"/disk", image, 0o600))
	tool(d.bed, "debugfs", "-R", "rdump /home "+dir, dir+"/disk")
	for name, original := range d.files {
		got, err := os.ReadFile(filepath.Join(dir, "home", name))
		d.must(err)
		if bytes.Equal(got, original) {
			equal++
		}
	}
	if equal != want {
		d.Fatalf("%d of %d files are intact, want %d", equal, len(d.files), want)
	}
}

// rolledBack checks the host's disk, and that the rollback sent only what the attack had changed.
func (d *attackDrill) rolledBack(out string) {
	d.atHome()
	d.intact(d.served(d.host), len(d.files))
	m := regexp.MustCompile(`sent ([\d.]+) MiB`).FindStringSubmatch(out)
	if m == nil {
		d.Fatalf("the rollback does not say what it sent:\n%s", out)
	}
	sent, err := strconv.ParseFloat(m[1], 64)
	d.must(err)
	if changed := float64(d.changed) / (1 << 20); sent < 0.95*changed || sent > 1.05*changed {
		d.Errorf("the rollback sent %.1f MiB, but %.1f MiB had changed", sent, changed)
	}
}
