package source

import (
	"net"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

const stranger = 54321 // a user ID

// admitsStranger connects as that user if the test may.
func admitsStranger(t *testing.T, g *Group) bool {
	t.Helper()
	if os.Geteuid() != 0 {
		return g.exports.admitsUser(stranger)
	}
	addr := g.exports.remote().Addr.(*net.TCPAddr)
	greeting := exec.Command("bash", "-c", "head -c 8 </dev/tcp/127.0.0.1/"+strconv.Itoa(addr.Port))
	greeting.Dir, greeting.SysProcAttr = "/", &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: stranger, Gid: stranger}}
	out, err := greeting.Output()
	if err != nil {
		t.Fatal(err)
	}
	return string(out) == "NBDMAGIC"
}

func TestALoopbackPortAdmitsOnlyItsUsers(t *testing.T) {
	cfg := nbdConfig(t, "127.0.0.1:0")
	h, g := openOne(t, cfg)
	defer func() { _ = h.Close() }()
	expect := func(when string, admitted, open bool) {
		t.Helper()
		if got := admitsStranger(t, g); got != admitted || (g.Open() != "") != open {
			t.Errorf("%s: another user is admitted: %v, and the open port is %q", when, got, g.Open())
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	restart := func() {
		must(h.Close())
		h, g = openOne(t, cfg)
	}
	setUsers := func(users ...string) {
		next := cfg.Groups[0]
		next.Users = users
		g.Reconfigure(next)
	}
	must(g.disks.AppendControl([]redoubt.Write{{Disk: 1, Kind: redoubt.KindCopy, Extent: redoubt.Extent{Len: redoubt.SectorSize}}}))
	expect("by default", false, false)
	setUsers(strconv.Itoa(stranger))
	expect("with nbd.users", true, false)
	restart()
	expect("after a restart without nbd.users", false, false)

	must(g.journal.PutState(openPortKey, nil))
	for range 2 {
		restart()
		expect("after an upgrade", true, true)
	}
	setUsers("root")
	expect("after following the hint", false, false)
	restart()
	expect("at the next start", false, false)
}
