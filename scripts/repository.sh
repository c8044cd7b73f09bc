#!/usr/bin/env bash
# Signs a release, and builds apt and dnf repositories as static files:
#   SIGNING_KEY=KEY scripts/repository.sh DIR [EARLIER...]
# DIR holds what scripts/package.sh has built, and gets SHA256SUMS.asc and the folder "repository".
# The repositories also offer the packages in each EARLIER, a release that the same key has signed.
# KEY names a secret key in gpg's keyring. Without DIR, the script only tries the key and the tools.
set -euo pipefail
umask 022
export LC_ALL=C
refuse() {
	echo "repository: $1" >&2
	exit 1
}

for tool in gpg=gpg gpgv=gpgv apt-ftparchive=apt-utils createrepo_c=createrepo-c rpmsign=rpm; do
	command -v "${tool%=*}" >/dev/null || refuse "${tool%=*} is missing; install the Debian package ${tool#*=}"
done
[ -n "${SIGNING_KEY:-}" ] || refuse "set SIGNING_KEY to the fingerprint of a key that \"gpg --list-secret-keys\" shows"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
sign() { gpg --quiet --yes --local-user "$SIGNING_KEY" --digest-algo SHA256 --armor "$@"; }
sign --detach-sign </dev/null >/dev/null ||
	refuse "gpg cannot sign with the key $SIGNING_KEY; set SIGNING_KEY to the fingerprint of a key that \"gpg --list-secret-keys\" shows"
[ "$(gpg --with-colons --list-keys -- "$SIGNING_KEY" | grep -c ^pub:)" = 1 ] ||
	refuse "several keys match $SIGNING_KEY; set SIGNING_KEY to the fingerprint of one"
[ $# -gt 0 ] || exit 0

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
[ -f "$1/SHA256SUMS" ] || refuse "$1 has no SHA256SUMS; build the packages with make release"
add_packages "$1"
for earlier in "${@:2}"; do
	gpgv --quiet --keyring "$work/key.gpg" "$earlier"/SHA256SUMS{.asc,} ||
		refuse "$earlier has no SHA256SUMS with a signature of this key in SHA256SUMS.asc; leave that release out, or sign it with: scripts/repository.sh $earlier"
	add_packages "$earlier"
done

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
