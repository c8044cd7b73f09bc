#!/bin/bash
# Installs Debian into the current folder, and downloads the kernels to its /debs.
# shellcheck disable=SC2016 # mmdebstrap expands the hook
exec mmdebstrap --variant=minbase '--aptopt=APT::Install-Recommends "false"' --dpkgopt=force-unsafe-io \
	--dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' --dpkgopt='path-exclude=/usr/share/man/*/*' \
	--include=systemd-sysv,dbus,udev,kmod,iproute2,ifupdown,lvm2,e2fsprogs,fdisk,initramfs-tools,busybox,zstd \
	--include=grub-pc-bin,grub-efi-amd64-bin,grub2-common,efibootmgr,postgresql \
	--customize-hook='chroot "$1" sh -ec "mkdir /debs; cd /debs
		apt-get download \$(apt-cache depends linux-image-amd64 linux-image-6.12-amd64 | sed -n \"s/.*Depends: //p\")"' \
	bookworm "$PWD"
