#!/usr/bin/env bash
# Signs a release, and builds apt and dnf repositories as static files:
#   SIGNING_KEY=KEY [EARLIER="DIR..."] scripts/repository.sh DIR|--check
# DIR holds what scripts/package.sh has built, and gets SHA256SUMS.asc and the folder "repository".
# --check only tries the tools, the key and the earlier releases. See docs/reference/packages.md.
set -euo pipefail
umask 022
export LC_ALL=C
refuse() {
	echo "repository: $1" >&2
	exit 1
}

[[ $# = 1 && ($1 = --check || $1 != -*) ]] || refuse 'usage: SIGNING_KEY=KEY [EARLIER="DIR..."] scripts/repository.sh DIR'
for tool in gpg=gpg gpgv=gpgv apt-ftparchive=apt-utils createrepo_c=createrepo-c rpmsign=rpm; do
	command -v "${tool%=*}" >/dev/null || refuse "${tool%=*} is missing; install the Debian package ${tool#*=}"
done
[ -n "${SIGNING_KEY:-}" ] || refuse "set SIGNING_KEY to the fingerprint of a key that \"gpg --list-secret-keys\" shows"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
sign() { gpg --quiet --yes --local-user "$SIGNING_KEY" --digest-algo SHA256 --armor "$@"; }
GPG_TTY=${GPG_TTY:-$(tty || true)} # where gpg asks for a passphrase
export GPG_TTY
sign --detach-sign </dev/null >/dev/null ||
	refuse "gpg cannot sign with the key $SIGNING_KEY; \"gpg --list-secret-keys\" must list it, it must not have expired, and a passphrase needs a terminal"
[ "$(gpg --with-colons --list-keys -- "$SIGNING_KEY" | grep -c ^pub:)" = 1 ] ||
	refuse "several keys match $SIGNING_KEY; set SIGNING_KEY to the fingerprint of one"

repository=$work/repository
mkdir -p "$repository"/{apt/pool,rpm}
gpg --export-options export-minimal --armor --export -- "$SIGNING_KEY" >"$repository/redoubt.asc"
gpg --dearmor <"$repository/redoubt.asc" >"$work/key.gpg"

# Only the packages in a release's checksums are offered, so that the key signs nothing else.
add_packages() { # DIR
	local sum name to count=0
	while read -r sum name; do
		case $name in
		*.deb) to=$repository/apt/pool/$name ;;
		*.rpm) to=$repository/rpm/$name ;;
		*) continue ;;
		esac
		[ ! -e "$to" ] || refuse "$name is in two of the releases; a version can be offered only once"
		install -m 0644 "$1/$name" "$to" || refuse "$1 lacks $name, which its SHA256SUMS lists"
		sha256sum --check --status <<<"$sum  $to" || refuse "$1/$name does not match SHA256SUMS; download or build it again"
		count=$((count + 1))
	done <"$1/SHA256SUMS"
	[ $count -gt 0 ] || refuse "$1/SHA256SUMS lists no package"
}
read -r -a releases <<<"${EARLIER:-}"
for earlier in "${releases[@]}"; do
	[ -f "$earlier/SHA256SUMS" ] || refuse "$earlier/SHA256SUMS does not exist; EARLIER must name folders with the files of a release"
	gpgv --quiet --keyring "$work/key.gpg" "$earlier"/SHA256SUMS{.asc,} ||
		refuse "this key has not signed $earlier/SHA256SUMS; if you trust that release, run: EARLIER= SIGNING_KEY=${SIGNING_KEY@Q} $0 $earlier"
	add_packages "$earlier"
done
[ "$1" != --check ] || exit 0
[ -f "$1/SHA256SUMS" ] || refuse "$1/SHA256SUMS does not exist; name a folder that make package has built"
add_packages "$1"

# apt trusts a package because the signed index has its checksum.
(
	cd "$repository/apt"
	archs=$(for deb in pool/*.deb; do deb=${deb##*_} && echo "${deb%.deb}"; done | sort -u | xargs)
	for arch in $archs; do
		index=dists/stable/main/binary-$arch/Packages
		mkdir -p "${index%/*}"
		apt-ftparchive --arch "$arch" packages pool >"$index"
		gzip -9nk "$index"
	done
	fields=(Origin=Redoubt Label=Redoubt Suite=stable Codename=stable Components=main "Architectures=$archs")
	apt-ftparchive "${fields[@]/#/--option=APT::FTPArchive::Release::}" release dists/stable >"$work/Release"
	sign --clearsign --output dists/stable/InRelease "$work/Release"
)

# dnf checks a signature in each package as well. The packages in DIR stay unsigned, and so reproducible.
rpmsign --addsign --define "__gpg $(command -v gpg)" --define "_gpg_name $SIGNING_KEY" --define "_gpg_digest_algo sha256" "$repository"/rpm/*.rpm >/dev/null
createrepo_c --quiet --no-database --general-compress-type gz "$repository/rpm"
sign --detach-sign "$repository/rpm/repodata/repomd.xml"

sign --detach-sign "$1/SHA256SUMS"
rm -rf "$1/repository"
mv "$repository" "$1/"
echo "repository: publish the content of $1/repository on a web server"
