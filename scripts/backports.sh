#!/usr/bin/env bash
# Unpacks libvirt and QEMU from Debian's backports into a cached folder, and prints its path.
# Tests lay that folder over /usr in the mount namespace of a test host (systest/virt).
# With arguments, it unpacks those packages instead, such as a kernel for systest/guest.
# Nothing is installed: apt works on lists and sources of its own, with this machine's mirror.
# Remove the folder to get newer packages.
set -euo pipefail
# shellcheck source=/dev/null
suite=$(. /etc/os-release && echo "$VERSION_CODENAME")
cache=${XDG_CACHE_HOME:-$HOME/.cache}/redoubt/backports
packages=(libvirt-{clients,daemon,daemon-log,daemon-driver-{qemu,network,nwfilter,secret,storage}} qemu-{system-x86,system-modules-spice,utils,block-extra})
[ $# -eq 0 ] || packages=("$@")
root=$cache/$suite-$(cksum <<<"${packages[*]}" | cut -d' ' -f1)
mkdir -p "$cache"
exec 9>"$cache/lock"
flock 9
if [ -d "$root" ]; then
	echo "$root"
	exit 0
fi

# shellcheck disable=SC2016 # apt expands it
mirror=$(apt-get indextargets --format '$(REPO_URI)' "Codename: $suite" "Label: Debian" | sed -n 1p)
if [ -z "$mirror" ]; then
	echo "backports: apt knows no Debian mirror for $suite; run: apt-get update" >&2
	exit 1
fi
work=$(mktemp -d "$cache/work.XXXXXX")
trap 'rm -rf "$work"' EXIT
mkdir -p "$work"/{lists/partial,archives/partial,root}
for name in "$suite" "$suite-backports"; do
	echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $name main"
done >"$work/sources.list"
apt=(apt-get -qq -o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=-
	-o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work" -o "Dir::Cache::Archives=$work/archives"
	-o Debug::NoLocking=true -o "APT::Sandbox::User=$(id -un)")
"${apt[@]}" --error-on=any update >&2
# This also downloads those of their dependencies that the machine lacks.
"${apt[@]}" install --download-only --reinstall --yes --no-install-recommends "${packages[@]/%//$suite-backports}" >&2
for deb in "$work"/archives/*.deb; do
	dpkg-deb --extract "$deb" "$work/root"
done
for dir in bin sbin lib; do # on the machine these are links into /usr
	[ ! -d "$work/root/$dir" ] || cp -a "$work/root/$dir" "$work/root/usr/"
done
mv "$work/root" "$root"
echo "$root"
