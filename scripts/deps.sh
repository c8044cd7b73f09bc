#!/usr/bin/env bash
# Installs the Debian packages that tests and bench use; without root it
# prints the command that would. Nothing is needed to build or run Redoubt, or for its demo.
#   scripts/deps.sh [--system|--only] [TOOL=PACKAGE...]
# --system leaves out what only the platform tests need; --only installs just the named tools.
set -euo pipefail
declare -A package=(
	[fio]=fio [setfacl]=acl [nbdinfo]=libnbd-bin [nbdcopy]=libnbd-bin [nbdfuse]=libnbd-bin [nbdsh]=python3-libnbd
	[nbdkit]=nbdkit [qemu-nbd]=qemu-utils [qemu-img]=qemu-utils [qemu-storage-daemon]=qemu-system-common
	[mke2fs]=e2fsprogs [e2fsck]=e2fsprogs [debugfs]=e2fsprogs [losetup]=mount [mount]=mount
	[mkfs.xfs]=xfsprogs [xfs_repair]=xfsprogs [mkfs.btrfs]=btrfs-progs [btrfs]=btrfs-progs [sfdisk]=fdisk
	[pg_ctlcluster]=postgresql [mariadb-install-db]=mariadb-server [sqlite3]=sqlite3 [ip]=iproute2 [rclone]=rclone [patch]=patch
	[knotd]=knot [nsupdate]=bind9-dnsutils [dig]=bind9-dnsutils [fence_redfish]=fence-agents
	[iptables]=iptables [fusermount3]=fuse3 [systemd-socket-activate]=systemd [promtool]=prometheus
	[/usr/share/bash-completion/bash_completion]=bash-completion [fish]=fish [/usr/share/zoneinfo/UTC]=tzdata
)
declare -A platform=(
	[qemu-system-x86_64]=qemu-system-x86 [chromium]=chromium [npm]=npm
	[mmdebstrap]=mmdebstrap [systemd-nspawn]=systemd-container [rpm]=rpm [ansible-lint]=ansible-lint
	[gpg]=gpg [gpg-agent]=gpg-agent [apt-ftparchive]=apt-utils [createrepo_c]=createrepo-c
	[libvirtd]=libvirt-daemon-system [virsh]=libvirt-clients [dnsmasq]=dnsmasq-base [/usr/share/OVMF/OVMF_CODE_4M.fd]=ovmf
	[virt-install]=virtinst [swtpm_setup]=swtpm-tools [xorrisofs]=xorriso [mcopy]=mtools [gcc]=gcc [socat]=socat [cryptsetup]=cryptsetup-bin
	[guestfish]=libguestfs-tools [/usr/lib/x86_64-linux-gnu/guestfs/supermin.d/packages-xfs]=libguestfs-xfs
	[mkfs.ntfs]=ntfs-3g [mkfs.vfat]=dosfstools [vgcreate]=lvm2 [depmod]=kmod [pgrep]=procps [zstd]=zstd [ar]=binutils
	[ceph-mon]=ceph-mon [ceph-osd]=ceph-osd [/usr/lib/x86_64-linux-gnu/qemu/block-rbd.so]=qemu-block-extra [virtnbdbackup]=virtnbdbackup
	[busybox]=busybox-static [/usr/lib/grub/i386-pc]=grub-pc-bin [/usr/lib/grub/x86_64-efi]=grub-efi-amd64-bin
	[/usr/lib/python3/dist-packages/fusepy.py]=python3-fusepy
)
case ${1:-} in
--only) package=() && shift ;;
--system) shift ;;
*) for tool in "${!platform[@]}"; do package[$tool]=${platform[$tool]}; done ;;
esac
for extra; do package[${extra%%=*}]=${extra#*=}; done
PATH=$PATH:/usr/sbin:/sbin
missing=()
for tool in "${!package[@]}"; do
	command -v "$tool" >/dev/null || [[ $tool == /* && -e $tool ]] || missing+=("${package[$tool]}")
done
[ ${#missing[@]} -eq 0 ] && exit 0
mapfile -t missing < <(printf '%s\n' "${missing[@]}" | sort -u)
install="apt-get install -y --no-install-recommends ${missing[*]}"
if [ "$(id -u)" != 0 ]; then
	echo "deps: missing packages; run: sudo $install" >&2
	exit 1
fi
command -v apt-get >/dev/null || { echo "deps: missing ${missing[*]}, and no apt-get to install them" >&2; exit 1; }
echo "deps: $install"
export DEBIAN_FRONTEND=noninteractive
log=$(mktemp)
# The tests start their own MariaDB, so its package must not start one.
if [[ " ${missing[*]} " == *" mariadb-server "* && ! -e /usr/sbin/policy-rc.d ]]; then
	trap 'rm -f /usr/sbin/policy-rc.d' EXIT
	printf '%s\n' '#!/bin/sh' 'case "$*" in *mariadb*) exit 101 ;; esac' >/usr/sbin/policy-rc.d
	chmod +x /usr/sbin/policy-rc.d
fi
if ! { $install || { apt-get update && $install; }; } >"$log" 2>&1; then
	cat "$log" >&2
	exit 1
fi
rm -f "$log"
if [[ " ${missing[*]} " == *" mariadb-server "* ]]; then
	systemctl disable mariadb 2>/dev/null || true
fi
# The tests need only promtool, but Debian starts the server that comes with it.
if [[ " ${missing[*]} " == *" prometheus "* ]]; then
	systemctl disable prometheus 2>/dev/null || true
	systemctl stop prometheus 2>/dev/null || true
fi
