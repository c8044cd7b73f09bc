package systest

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/systest/once"
)

// A packageManager has the commands that differ between apt and dnf.
type packageManager struct {
	block    int    // which code block of the installation page sets it up
	prepare  string // answers its questions with yes, and removes other repositories
	upgrade  string // as in the upgrade guide
	packages string // a pattern of the new package in the repository
	index    string // the signed file
	// What it prints for an altered package, and for an altered index.
	badPackage, badIndex string
}

func TestRepositoryWithApt(t *testing.T) {
	f := bootMachines(t, "t1", "host1")
	f.upgradeFromRepository(packageManager{
		block:    1,
		prepare:  `rm -f /etc/apt/sources.list && echo 'APT::Get::Assume-Yes "true"; APT::Update::Error-Mode "any";' >/etc/apt/apt.conf.d/test`,
		upgrade:  "apt update && apt install redoubt",
		packages: "apt/pool/redoubt_*git*.deb", badPackage: "Hash Sum mismatch",
		index: "apt/dists/stable/InRelease", badIndex: "BADSIG",
	})
	t1 := f["t1"]
	t1.says("cd /tmp && apt download redoubt && redoubt host install root@host1 --dry-run", "host1")
	t1.do("apt install redoubt-vcenter=" + lastRelease(t) + "-1") // The earlier version is still offered.
}

// This is Debian's dnf.
func TestRepositoryWithDnf(t *testing.T) {
	f := bootMachines(t, "t1", "host1")
	for _, m := range f {
		m.useRPM()
	}
	f.upgradeFromRepository(packageManager{
		block:    2,
		prepare:  `mkdir -p /etc/yum.repos.d && printf '[main]\nassumeyes=1\nskip_if_unavailable=0\n' >/etc/dnf/dnf.conf`,
		upgrade:  "dnf upgrade --refresh redoubt",
		packages: "rpm/redoubt-[0-9]*git*.rpm", badPackage: "checksum doesn't match",
		index: "rpm/repodata/repomd.xml", badIndex: "Bad GPG signature",
	})
}

// upgradeFromRepository installs the last release as the installation page says, and then upgrades the
// node and the host while a client writes. Before that, both refuse altered files.
func (f fleet) upgradeFromRepository(pm packageManager) {
	t1, host := f["t1"], f["host1"]
	t1.must(os.CopyFS(filepath.Join(t1.Root, "srv/releases"), os.DirFS(t1.signedReleases())))
	publish := func(release string) {
		t1.do("mkdir -p /srv/www && rm -rf /srv/www/redoubt && cp -R /srv/releases/" + release + "/repository /srv/www/redoubt")
	}
	publish("old")
	t1.do("systemd-run python3 -m http.server --directory /srv/www 80")
	host.await("curl -f http://t1/redoubt/redoubt.asc")

	page, err := os.ReadFile("../docs/start/install.md")
	t1.must(err)
	_, section, _ := strings.Cut(string(page), "## From a repository\n")
	blocks := strings.Split(strings.ReplaceAll(section, "https://packages.example.com", "http://t1"), "```\n")
	for _, m := range f {
		m.do(pm.prepare)
		m.do("set -e; umask 077; cd /root\n" + blocks[1] + blocks[2*pm.block+1])
	}
	content := make([]byte, 32<<20)
	rand.Read(content)
	firstSum := fmt.Sprintf("%x", sha256.Sum256(content))
	host.write("/srv/images/data.img", string(content))
	token := strings.Fields(strings.Split(t1.do("redoubt site init"), "redoubt join ")[2])[0]
	host.do("redoubt join " + token + " && redoubt protect /srv/images/data.img --group shop")
	host.await("redoubt status shop | grep -w Protected && redoubt bookmark shop before")
	stop := host.writeEachSector("/run/redoubt/shop.sock", content)

	publish("new")
	t1.do("cd /srv/www/redoubt && printf altered | dd conv=notrunc bs=1 seek=1000000 of=$(ls " + pm.packages + ")")
	t1.says("! { "+pm.upgrade+"; }", pm.badPackage)
	t1.do("cd /srv/www/redoubt && sed -i -e 's/^Label: /&x/' -e 's/<revision>/&9/' " + pm.index)
	host.says("! { "+pm.upgrade+"; }", pm.badIndex)

	publish("new")
	version := strings.TrimSuffix(t1.do("dpkg-deb --field /srv/releases/new/redoubt_*.deb Version"), "-1\n")
	for _, m := range []packaged{t1, host} {
		m.says("redoubt version", "redoubt "+lastRelease(m.t)+" ")
		m.runs(lastRelease(m.t))
		m.do(pm.upgrade)
		m.runs(strings.ReplaceAll(version, "+", "[+]"))
	}
	t1.must(stop())

	sum := fmt.Sprintf("%x", sha256.Sum256(content))
	host.await("redoubt bookmark shop after")
	host.says("nbdcopy 'nbd+unix:///data?socket=/run/redoubt/shop.sock' - | sha256sum", sum)
	host.await("sha256sum /srv/images/data.img | grep " + sum) // The daemon applies its journal to the image a little later.
	f.recovers("host1", sum, "--at bookmark:after")
	f.recovers("host1", firstSum, "--at bookmark:before")
}

// writeEachSector overwrites one sector of a disk after the other, and keeps content equal to the disk.
// Later writes therefore do not hide a lost one. The client cannot connect again.
func (s packaged) writeEachSector(socket string, content []byte) (stop func() error) {
	client := s.dial(socket)
	ctx, cancel := context.WithCancel(s.ctx)
	done := make(chan error, 1)
	go func() {
		var err error
		for off, last := 0, false; err == nil && !last; off = (off + 512) % len(content) {
			last = ctx.Err() != nil
			sector := content[off : off+512]
			rand.Read(sector)
			err = client.Write(sector, uint64(off), true)
			time.Sleep(2 * time.Millisecond) // A pass over the disk outlasts the upgrade.
		}
		done <- errors.Join(err, client.Close())
	}()
	return func() error { cancel(); return <-done }
}

// signedReleases returns a folder with the releases "old", which is the last one, and "new", which is HEAD
// and offers both. On the way, it checks what the scripts must refuse to sign.
func (s packaged) signedReleases() string {
	const script = `
		export GNUPGHOME=$tmp SIGNING_KEY=Test
		trap 'gpgconf --kill all' EXIT
		refuses() { ! "${@:2}" 2>"$tmp/refusal" && grep "$1" "$tmp/refusal"; }
		refuses "cannot sign with the key Test" make release OUT="$out/new"
		gpg --batch --passphrase '' --quick-generate-key Test rsa4096 sign never
		refuses "misspelt/SHA256SUMS does not exist" make release OUT="$out/new" EARLIER=misspelt
		test ! -e "$out/new"

		git clone --quiet --shared --no-checkout . "$tmp/source"
		git -C "$tmp/source" checkout --quiet "$(awk -v old="$old" '$1 == old { print $2 }' scripts/releases.txt)"
		make -C "$tmp/source" package ARCH=$arch VERSION=$old OUT="$out/old"
		cp -R "$out/old" "$tmp/other"
		refuses "this key has not signed" make release OUT="$out/new" EARLIER="$out/old"
		eval "$(sed -n 's/.* run: //p' "$tmp/refusal")"
		make release ARCH=$arch OUT="$out/new" EARLIER="$out/old"
		(cd "$out/new" && gpg --verify SHA256SUMS.asc SHA256SUMS && sha256sum --check SHA256SUMS)

		export EARLIER=$tmp/other
		cp "$out/old/SHA256SUMS.asc" "$tmp/other"
		echo altered | tee -a "$tmp"/other/*.rpm
		refuses "does not match SHA256SUMS" scripts/repository.sh "$out/new"
		(cd "$tmp/other" && sha256sum redoubt* >SHA256SUMS)
		refuses "this key has not signed" scripts/repository.sh "$out/new"`
	dir := filepath.Join(binDir, "signed-releases")
	s.must(once.Fill(dir, func(out string) error {
		cmd := exec.CommandContext(s.ctx, "bash", "-eux", "-o", "pipefail", "-c", script)
		cmd.Dir, cmd.Env = "..", append(os.Environ(), "out="+out, "tmp="+s.t.TempDir(), "arch="+runtime.GOARCH, "old="+lastRelease(s.t))
		if output, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w\n%s", err, output)
		}
		return nil
	}))
	return dir
}
