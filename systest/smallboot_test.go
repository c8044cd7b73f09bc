package systest

import (
	"runtime"
	"strings"
	"testing"
)

// One node and one host go from packages to a test failover in five commands. The host then becomes
// a site that protects the node. The first site grows to three nodes, and loses its first.
func TestSmallSites(t *testing.T) {
	f := newFleet(t, "host1")
	t1, t2, host := f["t1"], f["t2"], f["host1"]
	install := "dpkg -i /srv/new/*_" + runtime.GOARCH + ".deb"
	sum := host.image("/srv/images/data.img")
	f.typeIn([]typed{
		{"t1", install + " && redoubt site init"}, {"host1", install + " && redoubt join HOST-TOKEN"}, {"host1", "redoubt protect /srv/images/data.img --group shop"},
	})
	f.recovers("host1", sum)
	t1.says("redoubt status", "no redundancy")
	host.await("redoubt status | grep 'no redundancy' && redoubt bookmark shop early")
	_, disk := host.onlyDisk()
	opens := func(node packaged, args, sum string) {
		t.Helper()
		node.await("redoubt failover test " + args + " >/tmp/opened")
		node.says("nbdcopy '"+nbdAddress.FindString(node.do("cat /tmp/opened"))+"' - | sha256sum", sum)
		node.await("redoubt failover cleanup " + strings.Fields(args)[0])
	}
	token := func(node packaged, command string, nth int) string {
		return strings.Fields(strings.Split(node.do(command), "redoubt join ")[nth])[0]
	}

	t1.do("redoubt join " + token(host, "redoubt site init", 2))
	mailSum := t1.image("/srv/images/mail.img")
	t1.do("systemctl is-active redoubtd@source && redoubt protect /srv/images/mail.img --group mail")
	opens(host, "mail", mailSum)
	t1.do(install) // reloads both daemons, and the node has no groups until it has replayed its log
	t1.await("redoubt group show mail && redoubt status | grep -E 'mail +source' && redoubt status | grep -E 'shop +target'")
	t1.await("redoubt status --check | grep -c 'REDOUBT OK' | grep -x 2")
	host.do("systemctl is-active redoubtd@target && redoubt bookmark shop both && redoubt points mail")

	nodeToken := token(t1, "redoubt site init", 1)
	for _, name := range []string{"t2", "t3"} {
		f[name].build("1.0.1", "new")
		f[name].do(install + " && redoubt join " + nodeToken)
	}
	t2.await("redoubt status | grep -E 'shop +target +Protected +Normal'")
	t1.do("dpkg --purge redoubt && ! pidof redoubtd && test ! -e /etc/redoubt-source/redoubtd.yaml")
	opens(t2, "shop --at bookmark:early", sum)
	later := host.image("/srv/later")
	host.do("nbdcopy --flush /srv/later '" + disk + "'")
	host.await("redoubt bookmark shop later")
	opens(t2, "shop --at bookmark:later", later)
}
