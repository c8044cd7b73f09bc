package systest

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/guest"
)

// The addresses of host1 and t1 in the storage network. They exist only inside the guest.
const hostPortal, nodePortal = "192.0.2.10", "198.51.100.10"

// shareGuest is a guest that runs the host host1, the node t1, their iSCSI agent and the initiators.
// The daemons have the same folders as outside, on a disk of the guest. host1 has no group yet.
type shareGuest struct {
	*guestBed
	machines map[string]*site.Node
	disk     string
}

// newShareGuest sets the site up outside the guest, which is faster, and then moves it in.
func newShareGuest(t *testing.T, c guest.Contents, qemu ...string) *shareGuest {
	r := newReader(t)
	g := &shareGuest{guestBed: &guestBed{bed: r.bed}, machines: map[string]*site.Node{"host1": r.host, "t1": r.site.Targets[0]}, disk: r.dir + "/disk"}
	r.noteTokens(r.run(typed{"t1", "redoubt site init"}))
	r.run(typed{"host1", "redoubt join HOST-TOKEN"})
	g.must(os.MkdirAll(g.dir+"/root/srv/images", 0o700))
	for _, n := range g.machines {
		g.must(n.Stop(patience))
		tool(g.bed, "cp", "-a", n.Dir, "root")
	}
	tool(g.bed, "mkfs.ext4", "-q", "-d", "root", g.disk, "64G")

	files := map[string]string{"bin/redoubt": g.static("redoubt"), "bin/redoubtd": g.static("redoubtd")}
	maps.Copy(files, c.Files)
	c.Files = files
	g.adopt(guest.BootISCSI(g.patient(), g.dir, c, "", append(qemu, "-drive", "if=virtio,format=raw,cache=unsafe,file="+g.disk)...))
	t.Cleanup(g.showLogs)
	g.guest(fmt.Sprintf("mkdir -p %[1]s /srv && mount -t ext4 -o noinit_itable /dev/vda %[1]s && mount --bind %[1]s/srv /srv", g.dir))
	g.guest(fmt.Sprintf("ip addr add %s/32 dev lo && ip addr add %s/32 dev lo", hostPortal, nodePortal))
	g.guest("redoubtd share-agent /run/redoubt-share.sock >/tmp/agent.log 2>&1 </dev/null & until [ -S /run/redoubt-share.sock ]; do sleep 0.2; done")
	g.guest("chmod 755 / && mkdir -p /etc/redoubt/scripts && echo 'scripts: /etc/redoubt/scripts' >>" + g.machines["t1"].Config())
	g.start("t1")
	g.start("host1")
	return g
}

func (g *shareGuest) showLogs() {
	if g.Failed() {
		ctx, cancel := guest.WithPatience(context.WithoutCancel(g.ctx))
		defer cancel()
		out, err := g.vm.Run(ctx, "tail -n 40 /tmp/*.log")
		g.Logf("the guest's logs (%v):\n%s", err, out)
	}
}

// start starts a machine's daemon, and waits until it is ready.
func (g *shareGuest) start(machine string) {
	g.Helper()
	g.guest(fmt.Sprintf(`log=/tmp/%[1]s.log; touch $log; lives() { grep -c 'redoubtd is ready' $log; }; before=$(lives); `+
		`redoubtd --config %[2]s >>$log 2>&1 </dev/null & echo $! >/tmp/%[1]s.pid; `+
		`while [ $(lives) = $before ]; do kill -0 $! || exit; sleep 0.5; done`, machine, g.machines[machine].Config()))
}

// stop sends a machine's daemon a signal, such as KILL, and waits until it has exited.
func (g *shareGuest) stop(machine, signal string) {
	g.Helper()
	g.guest(fmt.Sprintf("pid=$(cat /tmp/%s.pid); kill -%s $pid && while [ $(ls /proc/$pid/task 2>/dev/null | wc -l) -gt 1 ] || [ -e /proc/$pid/exe ]; do sleep 0.2; done", machine, signal))
}

// on returns a line for the guest's shell in which redoubt uses a machine's daemon.
func (g *shareGuest) on(machine, line string) string {
	n := g.machines[machine]
	return fmt.Sprintf("export REDOUBT_SERVER=unix:%s REDOUBT_IDENTITY=%s; %s", n.AdminSocket(), filepath.Join(n.Dir, "id"), line)
}

// at runs a line that must succeed on a machine.
func (g *shareGuest) at(machine, line string) string {
	g.Helper()
	out := g.guest(g.on(machine, line))
	g.Logf("%s# %s\n%s", machine, line, out)
	return out
}

// await polls the status of a machine's only group until it is as wanted.
func (g *shareGuest) await(machine, what string, ok func(*adminv1.Group) bool) *adminv1.Group {
	g.Helper()
	for ctx := g.patient(); ; {
		out := g.guest(g.on(machine, "redoubt --json status 2>/dev/null || true"))
		var status adminv1.GetStatusResponse
		if protojson.Unmarshal([]byte(out), &status) == nil && len(status.Groups) == 1 && ok(status.Groups[0]) {
			return status.Groups[0]
		}
		if ctx.Err() != nil {
			g.Fatalf("timed out waiting for %s on %s:\n%s", what, machine, out)
		}
		g.guest("sleep 1")
	}
}

// share waits until a machine has a share that is ready: production's, or else that of a test failover.
func (g *shareGuest) share(machine string) *adminv1.Share {
	g.Helper()
	var shares []*adminv1.Share
	ready := func(s *adminv1.Share) bool { return s.GetState() == "ready" }
	g.await(machine, "a share", func(group *adminv1.Group) bool {
		if shares = group.Shares; machine == "t1" && !slices.ContainsFunc(shares, ready) {
			var list adminv1.ListExportsResponse
			g.must(protojson.Unmarshal([]byte(g.guest(g.on(machine, "redoubt --json export list"))), &list))
			for _, x := range list.Exports {
				shares = append(shares, x.Disks[0].Share)
			}
		}
		return slices.ContainsFunc(shares, ready)
	})
	return shares[slices.IndexFunc(shares, ready)]
}

// login connects an initiator to a share with open-iscsi, and returns the device.
func (g *shareGuest) login(initiator string, s *adminv1.Share, secret string) string {
	g.Helper()
	device := strings.TrimSpace(g.guest(fmt.Sprintf(". /iscsi.sh; iscsi_login %s %s %s '%s'", initiator, s.Target, s.Portal, secret)))
	// An emulated daemon can be slow to restart.
	g.guest("cd -P /sys/block/" + filepath.Base(device) + "/device && echo 600 | tee timeout ../../iscsi_session/*/recovery_tmo")
	return device
}
