package systest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/systest/guest"
)

const (
	windowsName = "iqn.1991-05.com.microsoft:"
	vhdxFolder  = "/mnt/v/web/Virtual Hard Disks"
	vhdx        = "'" + vhdxFolder + "/web.vhdx'"
	// The VHDX has a block of 4 KiB for each write. Write n fills block n with the byte n%255+1.
	vhdxBlocks = 512
)

// windowsDrill follows docs/guides/windows.md. open-iscsi, ntfs-3g and qemu-io do what Hyper-V would.
type windowsDrill struct {
	*shareGuest
	blocks  []*commandBlock
	secrets map[string]string // by server, such as hv1
	targets map[string]bool   // the names and serial numbers of all targets so far
	written int               // writes to the VHDX that were flushed
	earlier int               // the same, at the bookmark "earlier"
}

// volume is a server's connection to a share.
type volume struct {
	server, device string
	share          *adminv1.Share
}

// strayWrite returns a command that overwrites an unused sector before the partition.
func (v volume) strayWrite() string {
	return fmt.Sprintf("[ -b %[1]s ] && yes stray | dd of=%[1]s bs=512 seek=100 count=1 iflag=fullblock oflag=direct conv=notrunc", v.device)
}

// A VHDX on a shared NTFS volume loses no flushed write in a crash, a failover or a failback, and no
// initiator continues on a new generation of the disk by itself. All Linux commands of the guide are run.
func TestWindowsGuide(t *testing.T) {
	const packaged = "usr/share/doc/redoubt/packaging/plans/"
	useGuestKernel(t)
	d := &windowsDrill{blocks: readBlocks(t, "../docs/guides/windows.md"), secrets: map[string]string{}, targets: map[string]bool{}}
	// With -icount, the guest's clock counts instructions, so a busy computer does not make its timeouts expire.
	d.shareGuest = newShareGuest(t, guest.Contents{
		Programs: []string{"bin/ntfs-3g", "sbin/mkntfs", "bin/qemu-img", "bin/qemu-io"},
		Files: map[string]string{
			packaged + "hyperv.yaml":           "../packaging/plans/hyperv.yaml",
			packaged + "scripts/hyperv-volume": "../packaging/plans/scripts/hyperv-volume",
		},
	}, "-icount", "shift=0")
	v := d.setUp()
	d.crashTheDaemon(v)
	d.rehearse()
	v = d.failOverAndBack(v)
	d.rehearseWithThePlan()
	getFile, _ := d.take(9)
	v = d.rollBack(v)
	d.enlarge(v)
	d.loseTheHost(v)
	d.step(11)
	if left := d.guest("ls /sys/kernel/config/target/iscsi; cat /sys/block/nbd*/pid 2>/dev/null || true"); regexp.MustCompile(`iqn|(?m)^\d+$`).MatchString(left) {
		d.Fatalf("targets or NBD devices are left:\n%s", left)
	}
	d.restoreTheFile(getFile)
	for _, b := range d.blocks {
		if len(b.commands) > 0 {
			d.Errorf("the test does not run %v of step %d", b.commands, b.step)
		}
	}
}

// take removes the next command of a step from the guide, and fills in its examples.
func (d *windowsDrill) take(step int) (c typed, ok bool) {
	i := slices.IndexFunc(d.blocks, func(b *commandBlock) bool { return b.step == step && len(b.commands) > 0 })
	if i < 0 {
		return c, false
	}
	c, d.blocks[i].commands = d.blocks[i].commands[0], d.blocks[i].commands[1:]
	c.line = strings.NewReplacer("500G", "24M", "800G", "32M", exampleTime, "bookmark:earlier").Replace(c.line)
	return c, true
}

// next runs the next command of a step.
func (d *windowsDrill) next(step int) string {
	d.Helper()
	c, ok := d.take(step)
	if !ok {
		d.Fatalf("step %d of the guide has no more commands", step)
	}
	return d.at(c.machine, c.line)
}

// step runs the remaining commands of a step.
func (d *windowsDrill) step(step int) (out string) {
	d.Helper()
	for c, ok := d.take(step); ok; c, ok = d.take(step) {
		out += d.at(c.machine, c.line)
	}
	return out
}

func (d *windowsDrill) noteSecret(server, out string) {
	d.Helper()
	m := regexp.MustCompile(`(?mi)^.*secret.*: +(\S{16})$`).FindStringSubmatch(out)
	if m == nil {
		d.Fatalf("no secret was printed:\n%s", out)
	}
	d.secrets[server] = m[1]
}

// newTarget waits for a machine's share, whose identity must be new, and must have been printed.
func (d *windowsDrill) newTarget(machine, printed string) *adminv1.Share {
	d.Helper()
	s := d.share(machine)
	naa := s.Serial[:25]
	if d.targets[s.Target] || d.targets[naa] {
		d.Fatalf("an earlier generation had the target %s or the serial number %s", s.Target, s.Serial)
	}
	if !strings.Contains(printed, s.Target) {
		d.Errorf("the target %s was not printed", s.Target)
	}
	d.targets[s.Target], d.targets[naa] = true, true
	return s
}

func (d *windowsDrill) connect(server string, s *adminv1.Share) volume {
	d.Helper()
	return volume{server, d.login(windowsName+server, s, d.secrets[server]), s}
}

// open connects a server, mounts the volume, and checks that the VHDX has the first n writes.
func (d *windowsDrill) open(server string, s *adminv1.Share, n int) volume {
	d.Helper()
	v := d.connect(server, s)
	d.mount(v)
	d.guest(checkVHDX(vhdx, n))
	return v
}

func (d *windowsDrill) mount(v volume) {
	d.Helper()
	d.guest(fmt.Sprintf("until [ -b %[1]s2 ]; do sleep 0.2; done; mkdir -p /mnt/v; ntfs-3g -o no_detach,big_writes %[1]s2 /mnt/v >>/tmp/ntfs.log 2>&1 </dev/null & "+
		"until grep -q /mnt/v /proc/mounts; do kill -0 $! || exit; sleep 0.2; done", v.device))
}

func (d *windowsDrill) unmount() {
	d.Helper()
	d.guest("umount /mnt/v && while pidof ntfs-3g >/dev/null; do sleep 0.2; done")
}

func (d *windowsDrill) logout(v volume) {
	d.Helper()
	d.guest(fmt.Sprintf(". /iscsi.sh; until iscsi_logout %s %s || [ $? = 21 ]; do sleep 0.5; done", windowsName+v.server, v.share.Target)) // 21: open-iscsi has given the session up
}

func (d *windowsDrill) disconnect(v volume) {
	d.Helper()
	d.unmount()
	d.logout(v)
}

// leaveNode disconnects from t1, and waits until t1 has noticed that.
func (d *windowsDrill) leaveNode(v volume) {
	d.Helper()
	d.disconnect(v)
	for ctx := d.patient(); len(d.share("t1").Sessions) > 0; {
		d.must(ctx.Err())
	}
}

// checkVHDX returns a command that fails unless a VHDX is intact and has the first n writes. The
// next write may have been under way, but none after it.
func checkVHDX(file string, n int) string {
	return fmt.Sprintf(`qemu-img check -f vhdx %[1]s && { seq 0 %[2]d | awk '{ print "read -q -P", $1 %% 255 + 1, $1 * 4096, 4096 }'; echo read -q -P 0 %[3]d 4096; } | qemu-io -r -f vhdx %[1]s`,
		file, n-1, (n+1)*4096)
}

// startWriter writes and flushes one block after another, until it is stopped or gets an error.
func (d *windowsDrill) startWriter() {
	d.Helper()
	d.guest(fmt.Sprintf(`rm -f /tmp/stop /tmp/ended; n=%d; echo $n >/tmp/written; `+
		`(while [ ! -e /tmp/stop ] && [ $n -lt %d ] && qemu-io -f vhdx -c "write -q -P $((n %% 255 + 1)) $((n * 4096)) 4096" -c flush %s; do `+
		`n=$((n + 1)); echo $n >>/tmp/written; sleep 1; done; touch /tmp/ended) >>/tmp/writer.log 2>&1 </dev/null &`, d.written, vhdxBlocks-2, vhdx))
	d.awaitWrites()
}

// awaitWrites waits until the writer has flushed a write that it had not begun yet.
func (d *windowsDrill) awaitWrites() {
	d.Helper()
	d.guest("n=$(($(tail -n 1 /tmp/written) + 2)); until [ $(tail -n 1 /tmp/written) -ge $n ]; do [ ! -e /tmp/ended ] || exit; sleep 0.5; done")
}

func (d *windowsDrill) stopWriter() {
	d.Helper()
	var err error
	d.written, err = strconv.Atoi(strings.TrimSpace(d.guest("touch /tmp/stop; until [ -e /tmp/ended ]; do sleep 0.2; done; tail -n 1 /tmp/written")))
	d.must(err)
}

// awaitText repeats a command until it prints a text.
func (d *windowsDrill) awaitText(machine, line, text string) {
	d.Helper()
	d.at(machine, fmt.Sprintf("until %s 2>&1 | grep -F '%s'; do sleep 1; done", line, text))
}

func (d *windowsDrill) awaitStored() {
	d.Helper()
	d.await("host1", "all writes to be stored", func(g *adminv1.Group) bool {
		return g.State == "Protected" && g.GetCommitted().GetLsn() >= g.GetHead().GetLsn()
	})
}

func (d *windowsDrill) setUp() volume {
	d.step(1)
	out := d.step(2)
	d.noteSecret("hv1", out)
	v := d.connect("hv1", d.newTarget("host1", out))
	d.guest(inquiry("hv1", d.secrets["hv1"], v.share))
	// As on Windows, the volume is the second partition. It has type 7, and reaches from 1 MiB to 24 MiB.
	d.guest(`printf '\007\000\000\000\000\010\000\000\000\270\000\000' | dd bs=1 seek=466 conv=notrunc of=` + v.device)
	d.guest(`printf '\125\252' | dd bs=1 seek=510 conv=notrunc,fsync of=` + v.device)
	d.guest(fmt.Sprintf("blockdev --rereadpt %[1]s && until [ -b %[1]s2 ]; do sleep 0.2; done && mkntfs -qQ %[1]s2", v.device))
	d.mount(v)
	// ntfs-3g has no log, so only a file that is fully allocated is sure to survive losing its disk.
	d.guest(fmt.Sprintf("mkdir -p '%s' && qemu-img create -q -f vhdx -o block_size=1M %[2]s %[3]d && qemu-io -f vhdx -c 'write -q -P 0 0 %[3]d' %[2]s", vhdxFolder, vhdx, vhdxBlocks*4096))
	d.noteSecret("hv2", d.next(4))
	d.noteSecret("hvtest", d.next(4))
	return v
}

func (d *windowsDrill) crashTheDaemon(v volume) {
	before := d.share("host1")
	d.startWriter()
	d.stop("host1", "KILL")
	d.guest("until grep '[1-9]' /sys/block/" + filepath.Base(v.device) + "/inflight; do sleep 0.2; done") // a request waits for the daemon
	d.start("host1")
	d.awaitWrites()
	d.stopWriter()
	if after := d.share("host1"); after.Target != before.Target || after.Serial != before.Serial {
		d.Errorf("a crash has changed the share from %v to %v", before, after)
	}
	d.unmount() // so that the check reads the disk
	d.earlier = d.written
	d.at("host1", "redoubt bookmark hv earlier")
	d.awaitStored()
}

func (d *windowsDrill) rehearse() {
	out := d.next(5)
	s := d.newTarget("t1", out)
	d.refused("hv2", d.secrets["hv2"], s)
	d.refused("hv2", d.secrets["hvtest"], s)
	d.leaveNode(d.open("hvtest", s, d.written))
	d.step(5)
}

// inquiry returns a command that logs a server in to a target, and out again.
func inquiry(server, secret string, s *adminv1.Share) string {
	return fmt.Sprintf("LIBISCSI_CHAP_USERNAME=%[1]s LIBISCSI_CHAP_PASSWORD='%[2]s' iscsi-inq -i %[1]s iscsi://%[3]s/%[4]s/1", windowsName+server, secret, s.Portal, s.Target)
}

func (d *windowsDrill) refused(server, secret string, s *adminv1.Share) {
	d.Helper()
	d.refuses(inquiry(server, secret, s), "Login Failed")
}

// giveUpSoon makes open-iscsi fail its requests one second after it has lost a connection, instead of
// two minutes. It still tries to log in again.
func (d *windowsDrill) giveUpSoon() {
	d.guest("for f in /sys/class/iscsi_session/*/recovery_tmo; do echo 1 >$f; done")
}

// moveUnderLoad runs the next command of a step, which takes the disk from a server that is writing to it on a machine.
func (d *windowsDrill) moveUnderLoad(v volume, machine string, step int) string {
	d.Helper()
	move, _ := d.take(step)
	d.startWriter()
	d.await(machine, "one client", func(g *adminv1.Group) bool {
		return g.Disks[0].Clients == 1 && len(g.Disks[0].GetShare().GetSessions()) == 1
	})
	d.awaitText(machine, "redoubt group show hv", windowsName+v.server+" (logged in)")
	d.awaitText(machine, "redoubt status hv || true", windowsName+v.server+" is logged in to disk vms")
	d.awaitText(move.machine, move.line+" --dry-run", "in use on "+machine+" by iSCSI initiator "+windowsName+v.server)
	d.giveUpSoon()
	// The writer pauses between its writes, so these cover the moment of the fence.
	d.guest(fmt.Sprintf("dmesg -c; rm -f /tmp/cut; (while [ -b %[1]s ] && dd if=/dev/zero of=%[1]s bs=512 seek=101 count=1 oflag=direct conv=notrunc; "+
		"do sleep 0.02; done; touch /tmp/cut) >/dev/null 2>&1 </dev/null &", v.device))
	out := d.at(move.machine, move.line+" --yes")
	d.stopWriter()
	if !regexp.MustCompile("could not be flushed completely: .*iSCSI initiator " + windowsName + v.server).MatchString(out) {
		d.Errorf("%s did not warn that it had logged %s out", move.line, v.server)
	}
	// A write that had reached the fenced disk would have been answered with a sense code.
	if log := d.guest("until [ -e /tmp/cut ]; do sleep 0.2; done; dmesg"); strings.Contains(log, "Sense Key") {
		d.Errorf("%s was not logged out before the fence:\n%s", v.server, log)
	}
	d.refused(v.server, d.secrets[v.server], v.share)
	d.disconnect(v)
	return out
}

func (d *windowsDrill) failOverAndBack(v volume) volume {
	d.mount(v)
	out := d.moveUnderLoad(v, "host1", 6)
	s := d.newTarget("t1", out)
	d.refused("hvtest", d.secrets["hv2"], s)
	v = d.open("hv2", s, d.written)
	d.step(6)

	out = d.moveUnderLoad(v, "t1", 7)
	s = d.newTarget("host1", out)
	v = d.open("hv1", s, d.written)
	d.unmount()
	d.awaitStored()
	return v
}

// rehearseWithThePlan connects to the target that the example's script would pass to Windows.
func (d *windowsDrill) rehearseWithThePlan() {
	d.guest(`printf '#!/bin/sh\necho "$@" >/tmp/ssh\n' >/bin/ssh && printf '#!/bin/sh\ncp $2 $3\n' >/bin/install && chmod +x /bin/ssh /bin/install`) // Busybox has no install.
	d.next(8)
	d.next(8)
	d.next(8)
	passed := d.guest("cat /tmp/ssh")
	s := d.newTarget("t1", passed)
	if want := "-- hvtest powershell"; !strings.Contains(passed, want) || !strings.Contains(passed, "-Address "+nodePortal+" -Port 3260") {
		d.Errorf("the script ran ssh %s", passed)
	}
	d.leaveNode(d.open("hvtest", s, d.written))
	d.step(8)
	d.guest("grep 'hvtest .* disconnect' /tmp/ssh")
}

// takesStrayWrite checks that the old connection's write is not on the disk of a new one, which can make that write.
func (d *windowsDrill) takesStrayWrite(v volume) {
	d.Helper()
	count := fmt.Sprintf("dd if=%s bs=512 skip=100 count=1 iflag=direct 2>/dev/null | grep -c stray", v.device)
	d.guest(fmt.Sprintf("[ $(%s) = 0 ] && %s && [ $(%[1]s) != 0 ] && dd if=/dev/zero of=%[3]s bs=512 seek=100 count=1 oflag=direct conv=notrunc,fsync", count, v.strayWrite(), v.device))
}

func (d *windowsDrill) rollBack(old volume) volume {
	rollback, _ := d.take(9)
	d.refuses(d.on(rollback.machine, rollback.line), windowsName+"hv1")
	d.giveUpSoon()
	// The server loses its connection, as in a network outage, and tries to log in again after the rollback.
	d.guest(fmt.Sprintf("kill -STOP $(pidof iscsid) && echo 0 >/sys/kernel/config/target/iscsi/%s/tpgt_1/enable", old.share.Target))
	d.await("host1", "the session to end", func(g *adminv1.Group) bool { return len(g.Shares) == 1 && len(g.Shares[0].Sessions) == 0 })
	s := d.newTarget("host1", d.at(rollback.machine, rollback.line))
	d.written = d.earlier
	d.guest("kill -CONT $(pidof iscsid)")
	d.refused("hv1", d.secrets["hv1"], old.share)
	d.refuses(old.strayWrite(), "")
	v := d.open("hv1", s, d.earlier)
	d.takesStrayWrite(v)
	d.logout(old)
	return v
}

func (d *windowsDrill) enlarge(v volume) {
	d.step(10)
	d.guest(fmt.Sprintf("until [ $(cat /sys/block/%[1]s/size) = %[2]d ]; do echo 1 >/sys/block/%[1]s/device/rescan; sleep 0.5; done", filepath.Base(v.device), 32<<20/512))
	d.startWriter()
	d.stopWriter()
	d.unmount()
}

// loseTheHost fails over while the host's target still has a session, with a write that waits for the daemon.
func (d *windowsDrill) loseTheHost(old volume) {
	d.awaitStored()
	d.stop("host1", "KILL")
	d.giveUpSoon()
	d.guest(fmt.Sprintf("(%s; touch /tmp/strayed) >/dev/null 2>&1 </dev/null &", old.strayWrite()))
	s := d.newTarget("t1", d.at("t1", "redoubt failover unplanned hv"))
	d.start("host1")
	d.guest(fmt.Sprintf("until [ -e /tmp/strayed ] && [ ! -e /sys/kernel/config/target/iscsi/%s ]; do sleep 0.5; done", old.share.Target))
	d.refuses(old.strayWrite(), "")
	d.refused("hv1", d.secrets["hv2"], s)

	d.at("t1", fmt.Sprintf("redoubt disk share hv vms --initiator %shv1 --portal t1=%s", windowsName, nodePortal))
	d.secrets["hv1"] = d.secrets["hv2"]
	v := d.open("hv1", s, d.written)
	d.takesStrayWrite(v)
	d.leaveNode(v)
	d.logout(old)
}

// restoreTheFile moves the node out of the guest, because reading NTFS needs libguestfs.
func (d *windowsDrill) restoreTheFile(get typed) {
	n := d.machines["t1"]
	d.stop("host1", "TERM")
	d.stop("t1", "TERM")
	d.guest("cd /; umount /srv && umount " + d.dir)
	d.must(os.RemoveAll(n.Dir + "/data"))
	tool(d.bed, "debugfs", "-R", "rdump /t1/data "+n.Dir, d.disk)
	d.must(n.Start())
	d.until(func() bool { return d.site.Call(d.ctx, n, nil, "points", "hv") == nil })
	cmd := exec.CommandContext(d.ctx, "sh", "-c", d.on("t1", get.line+" && "+checkVHDX("web.vhdx", d.earlier)))
	cmd.Dir, cmd.Env = d.dir, append(os.Environ(), "PATH="+binDir+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		d.Fatalf("%s: %v\n%s", get.line, err, out)
	}
}
