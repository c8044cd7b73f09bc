package systest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/systest/once"
)

// What make package builds, from installation to purge in a clean Debian: first on a
// protected host, then on a master target.
func TestPackages(t *testing.T) {
	s := packaged{newSystem(t)}
	if s.build("1.0.0", "old") != s.build("1.0.0", "again") {
		t.Error("two builds of one version have different checksums")
	}
	s.build("1.0.1", "new")
	t.Run("rpm", s.checkRPM)
	s.must(s.Boot(s.ctx))

	s.do("cd /srv/old && sha256sum --check SHA256SUMS && grep -q github.com/hashicorp/raft redoubtd_*.cdx.json && dpkg -i *.deb")
	s.do("! systemctl is-enabled redoubtd && ! systemctl is-active redoubtd && id redoubt")
	s.says("redoubt version", "redoubt 1.0.0 ")
	s.says("zcat /usr/share/man/man1/redoubt-failover-test.1.gz", "--at")
	s.says("cat /usr/share/doc/redoubt/licences/github.com/hashicorp/raft/LICENSE", "Mozilla Public License")
	s.checkVCenterProgram()
	s.protect()

	// This client cannot connect again: an upgrade that it notices is an error.
	disk := s.dial("/run/redoubt/web.sock")
	stop := s.keepWriting(disk)
	s.do("echo 'misspelt: key' >>/etc/redoubt/redoubtd.yaml")
	s.says("dpkg -i /srv/new/*.deb", "the new version would not start")
	s.runs("1.0.0")
	s.do("sed -i /misspelt/d /etc/redoubt/redoubtd.yaml && dpkg -i /srv/new/*.deb")
	s.runs("1.0.1")
	s.says("! dpkg --remove redoubt", "clients are connected to web/data")
	s.must(errors.Join(stop(), disk.Close()))

	s.await(`! redoubt --json disk list | grep -E '"clients": *[1-9]'`)
	s.says("dpkg --remove redoubt", "/var/lib/redoubt are kept")
	s.do("! systemctl is-active redoubtd && test ! -e /usr/bin/redoubtd && test -f /etc/redoubt/redoubtd.yaml")
	s.says("dpkg --purge redoubt", "deleting /etc/redoubt/identity/node.key")
	s.do("test ! -e /etc/redoubt/redoubtd.yaml && test -f /var/lib/redoubt/groups/web/group.json")

	s.do("dpkg -i /srv/old/*.deb && systemctl stop t1 && sed /^run_dir/d /srv/t1.yaml >/etc/redoubt/redoubtd.yaml && systemctl start redoubtd")
	s.await("redoubt failover test web")
	disk = s.dial(strings.Fields(s.do("ls /run/redoubt/export/*.sock"))[0])
	stop = s.keepWriting(disk)
	s.says("dpkg -i /srv/new/*.deb", "a reload would disconnect clients of web/data")
	s.runs("1.0.0")
	s.must(errors.Join(stop(), disk.Close()))
}

// The .rpm from installation to removal, by Debian's rpm.
func TestPackagesRPM(t *testing.T) {
	s := packaged{newSystem(t)}
	s.build("1.0.0", "old")
	s.build("1.0.1", "new")
	s.must(s.Boot(s.ctx))
	s.says("! rpm --install /srv/old/*.rpm", "systemd is needed")
	s.useRPM()
	s.do("rpm --install /srv/old/*.rpm && rpm --verify redoubt")
	s.do("! systemctl is-enabled redoubtd && ! systemctl is-active redoubtd && id redoubt")
	s.protect()

	disk := s.dial("/run/redoubt/web.sock")
	stop := s.keepWriting(disk)
	s.do("rpm --upgrade /srv/new/*.rpm && systemctl is-enabled redoubtd")
	s.runs("1.0.1")
	s.says("! rpm --erase redoubt", "clients are connected to web/data")
	s.must(errors.Join(stop(), disk.Close()))

	s.await(`! redoubt --json disk list | grep -E '"clients": *[1-9]'`)
	s.says("rpm --erase redoubt", "/var/lib/redoubt are kept")
	s.do("! systemctl is-active redoubtd && test ! -e /usr/bin/redoubtd && test ! -e /usr/share/doc/redoubt && test -f /etc/redoubt/redoubtd.yaml")
}

// packaged is a system with packages in folders of /srv.
type packaged struct{ *system }

// build puts the packages of a version into /srv/dir, and returns their checksums.
// Tests that name the same dir share one build.
func (s packaged) build(version, dir string) string {
	s.t.Helper()
	built := filepath.Join(binDir, "packages", version, dir)
	s.must(once.Fill(built, func(dir string) error {
		if out, err := exec.CommandContext(s.ctx, "make", "-C", "..", "package", "ARCH="+runtime.GOARCH, "VERSION="+version, "OUT="+dir).CombinedOutput(); err != nil {
			return fmt.Errorf("make package: %w\n%s", err, out)
		}
		return nil
	}))
	s.must(os.CopyFS(filepath.Join(s.Root, "srv", dir), os.DirFS(built)))
	sums, err := os.ReadFile(filepath.Join(built, "SHA256SUMS"))
	s.must(err)
	return string(sums)
}

// useRPM tells rpm of what dpkg has installed, so that it can check dependencies.
func (s packaged) useRPM() {
	s.t.Helper()
	s.do(`cd /tmp && printf '%s\n' 'Name: systemd' 'Version: 1' 'Release: 1' 'Summary: -' 'License: -' 'Provides: /bin/sh' %description %files >base.spec &&
		rpmbuild -bb --define '_topdir /tmp/base' base.spec && rpm --install base/RPMS/*/*.rpm`)
}

// checkRPM holds the .rpm against its digests, and its files against those of the .deb.
// It must own no shared folder: that would be a conflict with the package that does.
func (s packaged) checkRPM(t *testing.T) {
	if _, err := exec.LookPath("rpm"); err != nil {
		t.Skip(err)
	}
	c := exec.CommandContext(s.ctx, "bash", "-ec", `
		rpm --dbpath "$PWD/db" --checksig *.rpm
		rpm --dbpath "$PWD/db" -qlvp *.rpm >list
		files() { awk '/^-/ && !/zsh/ { sub(/^\./, "", $NF); print $NF, $1 }' | sort; }
		diff <(files <list) <(for deb in *.deb; do dpkg-deb --contents $deb; done | files)
		grep -q '^-rwxr-xr-x .* /usr/bin/redoubtd$' list
		! grep ^d list | grep -v /usr/share/doc/redoubt`)
	c.Dir = filepath.Join(s.Root, "srv/old")
	if out, err := c.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// checkVCenterProgram has redoubt-vcenter connect to a closed port, inside the sandbox of a node.
func (s packaged) checkVCenterProgram() {
	s.t.Helper()
	s.says("cat /usr/share/doc/redoubt-vcenter/licences/github.com/vmware/govmomi/LICENSE*", "Apache License")
	s.says(`cd /run/systemd/system && echo '{"operation": "check", "connection": {"address": "127.0.0.1:1"}}' >/run/request &&
		{ cat /usr/lib/systemd/system/redoubtd.service /usr/share/doc/redoubt/packaging/target.conf | grep -Ev '^(Exec|Type|Restart=|Wants|State|Runtime|Configuration|\[Install|WantedBy)' &&
		printf '%s\n' Type=oneshot StandardInput=file:/run/request StandardOutput=file:/run/reply ExecStart=-/usr/bin/redoubt-vcenter; } >probe.service &&
		systemctl start probe && cat /run/reply`, "connection refused")
}

// protect has the packaged unit protect a disk, with two master targets next to it.
func (s packaged) protect() {
	s.t.Helper()
	write := func(name, text string) { s.must(os.WriteFile(s.Path(name), []byte(text), 0o600)) }
	s.do("redoubt ca init --dir /srv/ca --name packages && mkdir /etc/redoubt/scripts /etc/redoubt/checks && truncate -s 16M /srv/data.img")
	for i, n := range []string{"t1", "t2"} {
		write("/srv/"+n+".yaml", fmt.Sprintf(bootConfig, n, fmt.Sprint("127.0.0.", i+1), "-"+n)+bootTarget+"  checks: {scripts: /etc/redoubt/checks}\n")
		s.do(fmt.Sprintf("redoubt ca issue --ca /srv/ca --role target --name %[1]s --out /etc/redoubt/identity-%[1]s && systemd-run --unit %[1]s redoubtd --config /srv/%[1]s.yaml", n))
	}
	write("/etc/redoubt/redoubtd.yaml", fmt.Sprintf(bootConfig, "host1", "127.0.0.9", "")+bootSource)
	s.do("redoubt ca issue --ca /srv/ca --role source --name host1 --out /etc/redoubt/identity && systemctl enable --now redoubtd")
	s.await("redoubt --socket /run/redoubt-t1/admin.sock status | grep -E 'web +target +Protected'")
}

func (s packaged) says(line, want string) {
	s.t.Helper()
	if out := s.do(line); !strings.Contains(out, want) {
		s.t.Fatalf("%s does not say %q:\n%s", line, want, out)
	}
}

// runs waits until the unit's daemon is of that version.
func (s packaged) runs(version string) {
	s.t.Helper()
	s.await(`redoubt --json status | grep -E '"version": *"` + version + `"'`)
}

func (s packaged) dial(socket string) *oracle.Client {
	s.t.Helper()
	c, err := oracle.Dial(s.ctx, s.Path(socket), "data")
	s.must(err)
	return c
}

// keepWriting writes blocks and reads them back, until stop and once after it.
func (s packaged) keepWriting(c *oracle.Client) (stop func() error) {
	ctx, cancel := context.WithCancel(s.ctx)
	done := make(chan error, 1)
	go func() {
		var err error
		for i, last := 1, false; err == nil && !last; i++ {
			last = ctx.Err() != nil
			want, got, off := bytes.Repeat([]byte{byte(i)}, 4096), make([]byte, 4096), i%1000*4096
			if err = c.Write(want, uint64(off), true); err == nil {
				_, err = c.ReadAt(got, int64(off))
			}
			if err == nil && !bytes.Equal(got, want) {
				err = fmt.Errorf("write %d is not what was read back", i)
			}
		}
		done <- err
	}()
	return func() error { cancel(); return <-done }
}
