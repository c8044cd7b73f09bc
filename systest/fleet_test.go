package systest

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt/systest/lan"
)

// fleet is clean Debian machines on one private network, by name. Root of t1 can log in
// to each with ssh, and t1 has the packages in /srv/new.
type fleet map[string]packaged

// newFleet boots t1, t2, t3 and the hosts, or skips the test.
func newFleet(t *testing.T, hosts ...string) fleet {
	return bootFleet(t, append([]string{"t1", "t2", "t3"}, hosts...)...)
}

// bootFleet boots the named machines, which must include t1, or skips the test.
func bootFleet(t *testing.T, names ...string) fleet {
	f := bootMachines(t, names...)
	f["t1"].build("1.0.1", "new")
	return f
}

// bootMachines is like bootFleet, but leaves out the packages.
func bootMachines(t *testing.T, names ...string) fleet {
	if err := lan.Can(); err != nil {
		t.Skip(err)
	}
	network, err := lan.New(len(names), 9000)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { network.Close() })
	f := fleet{}
	for i, name := range names {
		m := packaged{newSystem(t)}
		m.Network, f[name] = network.Host(i).Namespace(), m
		known := "127.0.0.1 localhost\n127.0.1.1 " + name + "\n" // as Debian's installer writes it
		for k, other := range names {
			if k != i {
				known += network.Host(k).Addr + " " + other + "\n"
			}
		}
		m.write("/etc/hosts", known)
		m.write("/etc/hostname", name+"\n")
	}
	t1 := f["t1"]
	f.atOnce(func(m packaged) error { return m.Boot(m.ctx) })
	key := t1.do("ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519 && cat /root/.ssh/id_ed25519.pub")
	hostKeys := ""
	for name, m := range f {
		m.write("/root/.ssh/authorized_keys", key)
		hostKeys += name + " " + m.do("cat /etc/ssh/ssh_host_ed25519_key.pub")
	}
	t1.write("/root/.ssh/known_hosts", hostKeys)
	return f
}

func (f fleet) atOnce(do func(packaged) error) {
	var g errgroup.Group
	g.SetLimit(4)
	for _, m := range f {
		g.Go(func() error { return do(m) })
	}
	f["t1"].must(g.Wait())
}

func (s packaged) write(name, text string) {
	s.t.Helper()
	name = filepath.Join(s.Root, name)
	s.must(os.MkdirAll(filepath.Dir(name), 0o755))
	s.must(os.WriteFile(name, []byte(text), 0o644))
}

// image writes a disk with a content of its own, and returns its SHA-256.
func (s packaged) image(name string) string {
	content := make([]byte, 4<<20)
	rand.Read(content)
	s.write(name, string(content))
	return fmt.Sprintf("%x", sha256.Sum256(content))
}

// onlyDisk returns the group and the NBD address of a host's one disk.
func (s packaged) onlyDisk() (group, address string) {
	s.t.Helper()
	rows := strings.Split(strings.TrimSpace(s.do("redoubt disk list")), "\n")
	if len(rows) != 2 {
		s.t.Fatalf("not one disk: %q", rows)
	}
	return strings.Fields(rows[1])[0], nbdAddress.FindString(rows[1])
}

var nbdAddress = regexp.MustCompile(`nbd\+unix://\S+`)

// recovers holds a test failover of the host's disk against its SHA-256.
func (f fleet) recovers(host, sum string, flags ...string) {
	t1 := f["t1"]
	t1.t.Helper()
	group, _ := f[host].onlyDisk()
	t1.await("redoubt failover test " + group + " --node t1 " + strings.Join(flags, " ") + " >/tmp/opened")
	t1.says("nbdcopy '"+nbdAddress.FindString(t1.do("cat /tmp/opened"))+"' - | sha256sum", sum)
	t1.await("redoubt failover cleanup " + group)
}
