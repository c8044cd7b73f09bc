package systest

import (
	"os"
	"os/exec"
	"runtime"
	"testing"
)

// TestRelease unpacks what "make release" builds, with the tools that a user would take.
func TestRelease(t *testing.T) {
	const script = `
		make -C .. release OUT="$out" ARCH=$arch TAG=v9.9.9 2>"$out/refusal" && exit 1
		grep "the tag v9.9.9 is on a commit of version" "$out/refusal"

		number=$(git show HEAD:../internal/base/version/VERSION | tr - '~')
		make -C .. release OUT="$out" ARCH=$arch
		cd "$out"
		test "$(sha256sum --check SHA256SUMS | wc -l)" = 9
		version=$(dpkg-deb --field redoubt_*.deb Version)
		version=${version%-1}
		test "${version%%+git*}" = "$number"
		test "$(rpm --query --package --queryformat '%{VERSION}' redoubt-[0-9]*.rpm)" = "$version"
		grep -qF "v$version" redoubtd_*.cdx.json
		test -s NOTES.md

		mkdir usr source
		tar -xzf redoubt_*_linux_$arch.tar.gz -C usr --strip-components=1
		usr/bin/redoubt version | grep -F "redoubt $version "
		test "$(usr/bin/redoubtd --version)" = "redoubtd $version"
		test "$(usr/bin/redoubt-vcenter --version)" = "redoubt-vcenter $version"
		dpkg-deb --extract redoubt_*.deb deb
		test ! -e deb/usr/bin/redoubt-vcenter
		dpkg-deb --extract redoubt-vcenter_*.deb deb
		diff --recursive --exclude=zsh deb/usr usr
		tar -xzf redoubt_*_source.tar.gz -C source --strip-components=1
		make -C source build
		test "$(source/bin/redoubtd --version | tr - '~')" = "redoubtd $number"`
	cmd := exec.CommandContext(t.Context(), "bash", "-eux", "-o", "pipefail", "-c", script)
	cmd.Env = append(os.Environ(), "out="+t.TempDir(), "arch="+runtime.GOARCH)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
