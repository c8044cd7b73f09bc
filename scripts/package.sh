#!/usr/bin/env bash
# Builds the packages redoubt and redoubt-vcenter as .deb and .rpm for each architecture, with SBOMs and SHA256SUMS:
# scripts/package.sh [ARCH...], by default amd64 and arm64. One commit and one version
# of Go give the same bytes. OUT, VERSION, MAINTAINER: see docs/reference/packages.md.
# With ARCHIVES=1 it also builds archives of the programs and of the source.
set -euo pipefail
cd "$(dirname "$0")/.."
umask 022
[ $# -gt 0 ] || set -- amd64 arm64
export LC_ALL=C TZ=UTC

# The version of a release, or one that sorts before the next release by the commit's time.
commit_version() {
	local number
	number=$(<internal/base/version/VERSION)
	printf %s "$number" | tr - '~' # 1.0.0~dev sorts before 1.0.0
	[[ $number != *-dev ]] || git log -1 --abbrev=12 --date=format-local:%Y%m%d%H%M%S --format=+git%cd.%h
}

# What all architectures have in common; $1 is a redoubt that runs on this host.
lay_out() {
	local usr=$stage/root/usr
	cp packaging/package/{nfpm*.yaml,*.sh} "$stage"
	install -D -m 0644 -t "$usr/lib/systemd/system" packaging/redoubtd{.service,@.service,.socket}
	install -m 0644 -t "$usr/lib/systemd/system" packaging/redoubt-{files,restore,query}{@.service,.socket} packaging/redoubt-share.{service,socket}
	install -D -m 0644 packaging/redoubt.sysusers.conf "$usr/lib/sysusers.d/redoubt.conf"
	install -D -m 0644 -t "$usr/lib/firewalld/services" packaging/firewalld/redoubt.xml
	install -D -m 0644 packaging/redoubt.tmpfiles.conf "$usr/lib/tmpfiles.d/redoubt.conf"
	install -D -m 0644 -t "$usr/share/redoubt/libvirt" packaging/libvirt/{apparmor,redoubt.cil}
	install -m 0755 -t "$usr/share/redoubt/libvirt" packaging/libvirt/allow-qemu
	install -D -m 0644 -t "$usr/share/redoubt/proxmox" packaging/proxmox/RedoubtPlugin.pm
	install -m 0755 -t "$usr/share/redoubt/proxmox" packaging/proxmox/link-plugin
	install -D -m 0755 -t "$usr/share/redoubt/checks" packaging/checks/e2fsck
	install -D -m 0644 -t "$usr/share/man/man8" packaging/package/redoubtd.8
	"$1" debug man "$usr/share/man/man1" >/dev/null
	gzip -9nr "$usr/share/man"
	mkdir -p "$usr"/share/{bash-completion/completions,fish/vendor_completions.d}
	"$1" completion bash >"$usr/share/bash-completion/completions/redoubt"
	"$1" completion fish >"$usr/share/fish/vendor_completions.d/redoubt.fish"
	"$1" completion zsh >"$stage/_redoubt"
	install -D -m 0644 LICENSE "$stage/doc/copyright"
	install -D -m 0644 LICENSE "$vcenter/share/doc/redoubt-vcenter/copyright"
	git ls-files -z ':(glob)*.md' docs packaging 'bench/results/*.md' 'bench/results/*.svg' 'admin/v1/*.proto' ':!packaging/package' | xargs -0 cp --parents -t "$stage/doc"
	chmod -R u=rwX,go=rX "$stage/doc"
}

build() { # ARCH DIR PACKAGE...
	CGO_ENABLED=0 GOARCH=$1 go build -trimpath -o "$2/" \
		-ldflags "-s -w -X $(go list -m)/internal/base/version.release=$VERSION" "${@:3}"
}

# The licence texts of Go and of every module that is linked into the programs.
licences() { # ARCH DIR PACKAGE...
	local module dir texts
	{
		CGO_ENABLED=0 GOARCH=$1 go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}' "${@:3}"
		go list -m -f 'go {{.Dir}}' golang.org/x/sys # Go's own text, which distributions take out of GOROOT
	} | sort -u | while read -r module dir; do
		mapfile -t texts < <(find "$dir" -maxdepth 1 -type f -iregex '.*/\(licen[cs]e\|copying\|notice\|patents\)[^/]*')
		[ ${#texts[@]} -gt 0 ] || { echo "package: $module has no licence text" >&2; exit 1; }
		install -D -m 0644 -t "$2/$module" "${texts[@]}"
	done
}

# The files of both packages, as they lie below /usr.
archive() { # ARCH
	local name=redoubt_${VERSION}_linux_$1
	tar --create --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner \
		--transform "s,^usr,$name,;s,^doc,$name/share/doc/redoubt," -C "$stage/root" usr -C "$stage" doc \
		-C "$vcenter/.." usr/bin/redoubt-vcenter usr/share/doc/redoubt-vcenter | gzip -n >"$built/$name.tar.gz"
}

git rev-parse HEAD >/dev/null || { echo "package: packages are built from a git clone" >&2; exit 1; }
VERSION=${VERSION:-$(commit_version)}
MAINTAINER=${MAINTAINER:-$(git log -1 --format='%cn <%ce>')}
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export VERSION MAINTAINER SOURCE_DATE_EPOCH
[[ $VERSION =~ ^[0-9][0-9A-Za-z.+~]*$ ]] ||
	{ echo "package: VERSION $VERSION must begin with a digit, and have only letters, digits and . + ~" >&2; exit 2; }

stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
tools=$stage/tools built=$stage/built vcenter=$stage/vcenter/usr
mkdir "$built"
GOBIN=$tools go install github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0
GOBIN=$tools go install github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0
build "$(go env GOHOSTARCH)" "$stage/root/usr/bin" ./cmd/redoubt ./cmd/redoubtd
lay_out "$stage/root/usr/bin/redoubt"

for arch; do
	build "$arch" "$stage/root/usr/bin" ./cmd/redoubt ./cmd/redoubtd
	licences "$arch" "$stage/doc/licences" ./cmd/redoubt ./cmd/redoubtd
	install -D -m 0644 -t "$stage/doc/licences/console" console/dist/licenses.txt
	build "$arch" "$vcenter/bin" ./cmd/redoubt-vcenter
	licences "$arch" "$vcenter/share/doc/redoubt-vcenter/licences" ./cmd/redoubt-vcenter
	for program in "$stage"/{root,vcenter}/usr/bin/*; do
		"$tools/cyclonedx-gomod" bin -json -std -noserial -notimestamp -version "v$VERSION" \
			-output "$built/${program##*/}_${VERSION}_$arch.cdx.json" "$program"
	done
	find "$stage"/{root,doc,_redoubt,vcenter} -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
	for format in deb rpm; do
		for config in nfpm.yaml nfpm-vcenter.yaml; do
			(cd "$stage" && ARCH=$arch "$tools/nfpm" package --config $config --packager $format --target "$built" >/dev/null)
		done
	done
	[ -z "${ARCHIVES:-}" ] || archive "$arch"
done
[ -z "${ARCHIVES:-}" ] || git archive --prefix="redoubt_${VERSION}_source/" --output "$built/redoubt_${VERSION}_source.tar.gz" HEAD
(cd "$built" && sha256sum redoubt* | tee SHA256SUMS)
rm -rf "${OUT:-dist}"/{repository,SHA256SUMS.asc} # They belong to the former SHA256SUMS.
install -D -m 0644 -t "${OUT:-dist}" "$built"/*
