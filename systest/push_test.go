package systest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// pushed is what host install says of one host.
type pushed struct {
	Host, Step, Version string
	Installed           bool
	Error               struct{ Reason, Message, Hint string }
}

// push runs host install at t1, which must end with that exit code.
func (f fleet) push(exit int, args string) map[string]pushed {
	t1 := f["t1"]
	t1.t.Helper()
	out := t1.do(fmt.Sprintf("redoubt --json host install --packages /srv/new %s 2>/tmp/error; test $? = %d || ! cat /tmp/error", args, exit))
	var doc struct{ Hosts []pushed }
	t1.must(json.Unmarshal([]byte(out), &doc))
	hosts := map[string]pushed{}
	for _, h := range doc.Hosts {
		hosts[h.Host[strings.Index(h.Host, "@")+1:]] = h
	}
	return hosts
}

func (h pushed) refused(t *testing.T, reason, message string) {
	t.Helper()
	if h.Error.Reason != reason || !strings.Contains(h.Error.Message, message) || h.Error.Hint == "" {
		t.Errorf("want %s, %q and a hint: %+v", reason, message, h)
	}
}

// One command for many hosts, of which one is unreachable, one full, and one has an old
// version. A second run finishes those, and repairs what has broken meanwhile.
func TestPushInstallation(t *testing.T) {
	const disk = "/srv/it's $HOME; `id`, *.d/data.img"
	hosts := []string{"off", "full", "old", "sudoer", "rocky", "plain"}
	for len(hosts) < rounds(0) {
		hosts = append(hosts, fmt.Sprint("host", len(hosts)+1))
	}
	f := newFleet(t, hosts...)
	t1 := f["t1"]
	f.typeIn(append(firstDeployment(t, readme)[:2], typed{"t1", "redoubt host install root@t2 root@t3 --role target"}))
	sums := map[string]string{}
	for _, h := range hosts {
		sums[h] = f[h].image(disk)
	}
	f["off"].do("systemctl stop ssh")
	f["full"].do("mount -t tmpfs -o size=1M full /var/tmp && fallocate -l 1M /var/tmp/ballast")
	t1.build("1.0.0", "old")
	f.push(0, "old --label tier=gold --packages /srv/old")
	f["rocky"].useRPM()
	f["rocky"].write("/etc/os-release", "ID=rocky\nID_LIKE=\"rhel centos fedora\"\n")
	f["sudoer"].do("useradd -m -s /bin/bash alice && mv /root/.ssh ~alice && chown -R alice ~alice && echo 'echo version=0' >~alice/.bashrc")
	tokens := func() string { return t1.do("redoubt token list | cut -d ' ' -f 1") }
	before := tokens()

	got := f.push(1, "alice@sudoer bob@plain localhost")
	got["sudoer"].refused(t, "denied", "a password is required")
	got["plain"].refused(t, "denied", "Permission denied")
	got["localhost"].refused(t, "denied", "Host key verification failed")
	f["sudoer"].do("echo 'alice ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/alice")

	t1.write("/srv/disk", disk)
	all := `--label tier=gold --protect "$(cat /srv/disk)" ` + strings.Replace(strings.Join(hosts, " "), "sudoer", "alice@sudoer", 1)
	got = f.push(1, all)
	got["off"].refused(t, "unreachable", "Connection refused")
	got["full"].refused(t, "full", "/var/tmp has 0 MiB free")
	got["old"].refused(t, "version", "the host has Redoubt version 1.0.0, not 1.0.1")
	f["full"].do("test ! -e /usr/bin/redoubt")
	f["old"].says("! redoubt disk list | grep nbd && redoubt version", "redoubt 1.0.0 ")
	for _, h := range hosts[3:] {
		if got[h].Step != "done" || !got[h].Installed {
			t.Fatalf("%+v", got[h])
		}
		f.recovers(h, sums[h])
	}
	f["rocky"].do("rpm --query redoubt && ! dpkg --status redoubt")
	t.Logf("first run: %d of %d hosts recover; %s", len(hosts[3:]), len(hosts), t1.do("cat /tmp/error"))

	f["off"].build("1.0.1", "new")
	f["off"].do("systemctl start ssh && dpkg --unpack /srv/new/redoubt_*.deb") // as if it lost its power halfway
	f["full"].do("umount /var/tmp")
	f["sudoer"].do("systemctl disable --now redoubtd && rm /usr/bin/redoubtd")
	f["rocky"].do("rm /usr/bin/redoubt")
	const process = "systemctl show --property MainPID redoubtd"
	sound := f["plain"].do(process)
	got = f.push(0, all+" --upgrade")
	for i, h := range hosts {
		if got[h].Step != "done" || got[h].Version != "1.0.1" || got[h].Installed != (i < 5) {
			t.Fatalf("%+v", got[h])
		}
		f[h].do("systemctl is-enabled redoubtd && ! ls -d /var/tmp/redoubt-install*")
		t1.do("redoubt host list | grep '^" + h + " .*tier=gold'")
		f.recovers(h, sums[h])
	}
	f["plain"].says(process, sound)
	f["old"].runs("1.0.1")

	f.push(1, "plain --upgrade --packages /srv/old")["plain"].refused(t, "failed", "1.0.1 is newer than 1.0.0")
	f.push(1, "plain --protect /srv/absent.img")["plain"].refused(t, "failed", "/srv/absent.img")
	if after := tokens(); after != before {
		t.Errorf("tokens before:\n%safter:\n%s", before, after)
	}
}
