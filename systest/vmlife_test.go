package systest

import (
	"fmt"
	"image/png"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/systest/virt"
	"github.com/redoubt-dr/redoubt/systest/virt/ledger"
)

// A guest that writes and checks itself all the time goes the whole way, which begins with
// the README's two commands. What it knows to be acknowledged is held against the disks of
// each site, and at the end against every point that was marked on the way.
func TestLifeOfAMachine(t *testing.T) {
	b := &lifeBed{hypervisorBed: newHypervisorBed(t), points: map[string][]ledger.Entry{}}
	b.home.AddNetwork("lan")
	b.away.AddNetwork("lan")
	b.home.Define(virt.Domain{Name: vmName, Guest: true, Network: "lan", Ledger: "vda,vdb",
		Disks: []virt.Disk{b.home.NewDisk("a.qcow2", "qcow2", 16<<20), b.home.NewDisk("b.img", "raw", 16<<20)}})
	b.home.Virsh("autostart", vmName)
	b.home.Virsh("start", vmName)
	b.runsAt(b.home)

	t.Log("protect, and a test failover")
	b.typeReadme("host1", b.home)
	b.runsOn(b.home)
	b.mark("protected")
	b.typeReadme("t1", b.away)
	b.showsSomething(filepath.Join(b.dir, vmName+".png"))
	if test := b.away.Running()[0]; test == vmName || b.away.Acknowledged(test, b.acked.N).Boot == b.acked.Boot {
		t.Fatalf("%s is no machine of its own", test)
	}
	b.on(b.away, "failover", "cleanup", vmName)

	t.Log("kill -9 of the daemon")
	b.site.Source.Kill()
	b.must(b.site.Source.Start())
	b.answers(b.site.Source)
	b.runsOn(b.home)
	b.mark("restarted")

	t.Log("planned failover and failback")
	began := time.Now()
	b.checkOutage(b.on(b.away, "failover", "planned", vmName, "--node", "t1"), began)
	b.movedTo(b.away)
	b.on(b.away, "failover", "commit", vmName)
	began = time.Now()
	b.checkOutage(b.on(b.away, "failback", vmName), began)
	b.movedTo(b.home)
	b.mark("back")
	if out := b.on(b.away, "failover", "planned", vmName, "--dry-run"); !strings.Contains(out, "expect an outage of about") {
		t.Errorf("the dry run does not use the times of the last failover: %s", out)
	}

	t.Log("unplanned failover, while the old machine waits for its daemon")
	b.runsOn(b.home)
	b.site.Source.Kill()
	b.on(b.away, "failover", "unplanned", vmName, "--at", "bookmark:back")
	point := b.points["back"]
	b.acked = point[len(point)-1]
	b.runsAt(b.away)
	if now := b.served(b.away); !slices.Equal(now[:len(point)], point) || now[len(point)].Boot != b.acked.Boot {
		t.Fatal("the machine has not started from the chosen point")
	}
	b.on(b.away, "failover", "commit", vmName)
	b.must(b.site.Source.Start())
	b.home.Until("the end of the old machine", func() error { return idle(b.home) })
	if starts := b.home.Virsh("list", "--all", "--autostart", "--name"); starts != "" {
		t.Fatalf("%s would start at the next boot", starts)
	}
	b.on(b.away, "reverse", vmName, "--wait")
	b.on(b.away, "failback", vmName)
	b.movedTo(b.home)
	b.mark("back-again")

	t.Log("release")
	said, _ := b.typed(b.home, "vm", "release", vmName).CombinedOutput()
	_, branch, refused := strings.Cut(string(said), "redoubt branch remove "+vmName)
	if !refused {
		t.Fatalf("the lost writes do not hold the release up: %s", said)
	}
	b.on(b.away, "branch", "remove", vmName, strings.Fields(branch)[0])
	b.on(b.home, "vm", "release", vmName)
	b.site.Source.Kill()
	b.runsOn(b.home)
	b.home.Virsh("shutdown", vmName, "--mode", "acpi")
	b.home.Until("the shutdown", func() error { return idle(b.home) })
	all := b.released()
	if last := all[len(all)-1]; !last.Closing || !strings.Contains(b.home.Console(vmName), strings.TrimSpace(fmt.Sprintf(ledger.Ack, last.N, last.Boot))) {
		t.Fatalf("the released disks end with %+v, and the guest said:\n%s", last, b.home.Console(vmName))
	}
	for name, want := range b.points {
		if !slices.Equal(b.point(name), want) || !slices.Equal(all[:len(want)], want) {
			t.Errorf("the point %s has changed, or is not of the released disks' past", name)
		}
	}
}

type lifeBed struct {
	*hypervisorBed
	acked  ledger.Entry              // the last one that the guest has told of
	points map[string][]ledger.Entry // by bookmark
}

// typeReadme runs what the README's section on machines has at a prompt.
func (b *lifeBed) typeReadme(prompt string, h *virt.Host) {
	b.Helper()
	page, err := os.ReadFile(readme.path)
	b.must(err)
	line := regexp.MustCompile(`(?m)^` + prompt + `# +redoubt (.* ` + vmName + `\b.*)`).FindStringSubmatch(string(page))[1]
	out, err := b.typed(h, strings.Fields(strings.Replace(line, "--screenshot ", "--screenshot "+b.dir+"/", 1))...).CombinedOutput()
	b.Logf("%s# redoubt %s\n%s", prompt, line, out)
	b.must(err)
}

func (b *lifeBed) showsSomething(path string) {
	b.Helper()
	f, err := os.Open(path)
	b.must(err)
	defer f.Close()
	screen, err := png.Decode(f)
	b.must(err)
	for y := range screen.Bounds().Dy() {
		if screen.At(2, y) != screen.At(2, 0) {
			return
		}
	}
	b.Fatal("the screenshot is blank")
}

func idle(h *virt.Host) error {
	if running := h.Running(); len(running) > 0 {
		return fmt.Errorf("%s runs", running)
	}
	return nil
}

// runsAt waits for writes that the guest begins from now on.
func (b *lifeBed) runsAt(h *virt.Host) {
	b.Helper()
	b.acked = h.Acknowledged(vmName, h.Acknowledged(vmName, b.acked.N).N+4)
}

// runsOn is runsAt without a boot in between.
func (b *lifeBed) runsOn(h *virt.Host) {
	b.Helper()
	before := b.acked
	if b.runsAt(h); b.acked.Boot != before.Boot {
		b.Fatal("the guest has booted again")
	}
}

// movedTo wants the guest at h alone, on disks that have the last write of a proper shutdown.
func (b *lifeBed) movedTo(h *virt.Host) {
	b.Helper()
	before, other := b.acked, b.home
	if h == b.home {
		other = b.away
	}
	b.must(idle(other))
	b.runsAt(h)
	entries := b.served(h)
	first := slices.IndexFunc(entries, func(e ledger.Entry) bool { return e.Boot == b.acked.Boot })
	if last := entries[first-1]; !last.Closing || last.Boot != before.Boot || last.N <= before.N {
		b.Fatalf("the guest had told of %+v, and goes on behind %+v", before, last)
	}
}

// mark sets a bookmark, whose point has what was acknowledged before it and nothing that was
// begun after it.
func (b *lifeBed) mark(name string) {
	b.Helper()
	before := b.acked
	b.on(b.home, "bookmark", vmName, name)
	b.acked = b.home.Acknowledged(vmName, 0)
	b.points[name] = b.point(name)
	if n := uint64(len(b.points[name])); n < before.N || n > b.acked.N+1 {
		b.Fatalf("the point %s has %d entries; the guest had told of %d before it, and %d after", name, n, before.N, b.acked.N)
	}
}

func (b *lifeBed) point(bookmark string) []ledger.Entry {
	b.Helper()
	r, at := &adminv1.TestFailoverResponse{}, b.site.Targets[1]
	b.away.Until("the bookmark", func() error {
		return b.site.Call(b.ctx, at, r, "failover", "test", vmName, "--no-machine", "--at", "bookmark:"+bookmark)
	})
	defer func() { b.must(b.site.Call(b.ctx, at, nil, "failover", "cleanup", vmName, r.Export.Id)) }()
	return b.exported(r.Export)
}

// served reads production's disks while the guest is paused.
func (b *lifeBed) served(h *virt.Host) []ledger.Entry {
	b.Helper()
	r := &adminv1.ListExportsResponse{}
	b.jsonOn(h, r, "disk", "list", vmName)
	h.Virsh("suspend", vmName)
	entries := b.exported(r.Exports[0])
	h.Virsh("resume", vmName)
	if uint64(len(entries)) < b.acked.N || entries[b.acked.N-1].Boot != b.acked.Boot {
		b.Fatalf("the guest has told of %+v, which is not among the %d entries on its disks", b.acked, len(entries))
	}
	return entries
}

func (b *lifeBed) exported(x *adminv1.Export) []ledger.Entry {
	b.Helper()
	var disks []io.ReaderAt
	for _, name := range []string{"vda", "vdb"} {
		d := disk(b.T, x.Disks, name)
		c, err := oracle.Dial(b.ctx, d.Socket, d.Export)
		b.must(err)
		defer c.Close()
		disks = append(disks, c)
	}
	entries, err := ledger.Read(disks...)
	b.must(err)
	return entries
}

// released reads the files that the machine's definition names.
func (b *lifeBed) released() []ledger.Entry {
	b.Helper()
	var disks []io.ReaderAt
	for line := range strings.Lines(b.home.Virsh("domblklist", vmName, "--inactive")) {
		raw := filepath.Join(b.TempDir(), "raw") // the first disk is qcow2 again
		b.must(b.home.Command(b.ctx, "qemu-img", "convert", strings.Fields(line)[1], raw).Run())
		f, err := os.Open(raw)
		b.must(err)
		defer f.Close()
		disks = append(disks, f)
	}
	entries, err := ledger.Read(disks...)
	b.must(err)
	return entries
}

// checkOutage checks the result of a command that has moved a machine to the other site.
func (b *bed) checkOutage(out string, began time.Time) {
	b.Helper()
	m := regexp.MustCompile(`outage:? +(\S+) from the machine's shutdown`).FindStringSubmatch(out)
	if m == nil {
		b.Fatalf("no outage is reported: %s", out)
	}
	took := time.Since(began)
	b.Logf("the command took %s: %s", took, out)
	if outage, err := time.ParseDuration(m[1]); err != nil || outage == 0 || outage > took+time.Second {
		b.Errorf("an outage of %s is impossible", m[1])
	}
}
