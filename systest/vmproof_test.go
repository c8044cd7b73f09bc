package systest

import (
	"bytes"
	"image/png"
	"os"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// enterAwayNetwork restarts all daemons in the network of the runner, which then reaches its guests.
func (b runnerBed) enterAwayNetwork() {
	for _, n := range b.site.Nodes() {
		b.must(n.Stop(virt.Patience))
	}
	o := b.site.Options
	for i, h := range o.Hosts {
		o.Hosts[i].In = append([]string{"nsenter", "--net=" + strings.TrimSuffix(b.away.Path(""), "root") + "ns/net"}, h.In...)
	}
	var err error
	b.site, err = site.Again(o, b.site.Ports)
	b.must(err)
	b.start()
	b.answers(b.site.Source)
}

func TestProofOfBoot(t *testing.T) {
	b := runnerBed{newHypervisorBed(t)}
	b.enterAwayNetwork()
	t1, data := b.site.Targets[0], b.home.NewDisk("a", "raw", 16<<20)
	tool(b.bed, "mkfs.ext4", "-q", data.Path)
	b.home.Define(virt.Domain{Name: vmName, Guest: true, Mount: "vda", Network: "lan", Disks: []virt.Disk{data}})
	b.home.Define(virt.Domain{Name: "empty", Network: "lan", Disks: []virt.Disk{b.home.NewDisk("b", "raw", 16<<20)}})
	b.on(b.home, "vm", "protect", vmName)
	b.on(b.home, "vm", "protect", "empty")
	b.prints("vm check", "runners: t1")
	b.on(b.home, "bookmark", vmName, "both") // a plan's instant is then one that has both
	b.prints("points vm1", "both")

	t.Log("a plan's stage waits for the guest, and its machines share a network")
	b.on(b.away, "vm", "map", "test.subnet=192.0.2.1/24", "ready=running")
	b.on(b.away, "vm", "map", "--group", vmName, "ready=serial:"+virt.ReadyText)
	b.must(os.WriteFile(b.dir+"/plan", []byte("{version: 1, name: p, stages: [{name: a, groups: [{name: empty, node: t2}, {name: vm1, node: t1}]}]}"), 0o600))
	b.on(b.away, "plan", "put", b.dir+"/plan")
	b.on(b.away, "plan", "test", "p")
	_, g, err := b.site.Status(b.ctx, t1)
	if err != nil || len(g.Placements) != 1 || g.Placements[0].State != "ready" {
		t.Fatalf("after the plan: %v, %v", g.GetPlacements(), err)
	}
	p := g.Placements[0]
	if networks := b.away.Virsh("net-list", "--name"); networks != p.Network || len(b.away.Running()) != 2 ||
		strings.Contains(b.away.Virsh("net-dumpxml", p.Network), "<forward") || b.away.Virsh("domuuid", p.Domain) == b.home.Virsh("domuuid", vmName) {
		t.Errorf("%v: machines %q on networks %q", p, b.away.Running(), networks)
	}

	t.Log("each proof can fail, and come")
	for _, c := range [][3]string{
		{"mount:/srv", "unproven", "nothing mounted at the path"}, {"mount:/mnt/", "ready"},
		{"port:81", "unproven", "192.0.2.10"}, {"port:80", "ready"},
		{"serial:panic", "unproven", "has not appeared"}, {"write", "ready"},
	} {
		b.on(b.away, "vm", "map", "--group", vmName, "ready="+c[0], "ready.limit=1s")
		b.placed(t1.Name, c[1], c[2])
	}

	t.Log("a guest that shuts down stays off")
	b.away.Virsh("shutdown", p.Domain, "--mode", "acpi")
	b.placed(t1.Name, "off", "")
	b.on(b.away, "plan", "cleanup", "p/1")
	b.clean(b.away, t1)

	t.Log("the receipt has the boot and its screenshot")
	b.on(b.away, "vm", "map", "--unset", "ready", "--unset", "test.subnet")
	b.on(b.away, "vm", "map", "--group", vmName, "--unset", "ready", "--unset", "ready.limit")
	b.on(b.away, "vm", "map", "--group", vmName, "ready=agent") // not the default: the guest has never run at home
	r := &adminv1.RunCheckResponse{}
	b.jsonOn(b.away, r, "check", "run", vmName, "--boot", "--node", "t3")
	if boot := r.Check.Boot; boot.GetProof() != "agent" || boot.ReadyAfter.AsDuration() <= r.Check.Rto.AsDuration() {
		t.Errorf("boot: %v", boot)
	}
	good, bad := b.dir+"/good.png", b.dir+"/bad.png"
	b.must(os.WriteFile(b.dir+"/receipt", []byte(b.on(b.away, "check", "receipt", vmName, "--screenshot", good)), 0o600))
	picture, _ := os.ReadFile(good)
	if c, err := png.DecodeConfig(bytes.NewReader(picture)); err != nil || c.Width < 640 {
		t.Errorf("screenshot: %v, %v", c, err)
	}
	verify := "check verify-receipt " + b.dir + "/receipt --ca " + t1.Dir + "/id/ca.crt --screenshot "
	t.Log(b.on(b.away, strings.Fields(verify+good)...))

	t.Log("a machine that does not boot fails the check, asked for as a schedule does")
	b.on(b.away, "vm", "map", "--group", "empty", "ready=write", "ready.limit=1s")
	b.prints("check run empty --script boot", "FAILED", "has not written to any disk")
	b.on(b.away, "check", "receipt", "empty", "--screenshot", bad)
	b.prints("check bisect empty --boot --good latest", "is bad: ", "was given as good, but fails")
	b.prints(verify+bad, "does not match the screenshot of check")
	b.clean(b.away, t1)
}
