#!/bin/bash
# Makes managers.tar in the current folder. It adds NetworkManager, netplan's generator and the bonding
# driver to a server that was made from the Debian tree $1 and the kernel in the folder $2.
set -euo pipefail
export LC_ALL=C PATH=$PATH:/usr/sbin:/sbin
mmdebstrap --variant=extract '--aptopt=APT::Install-Recommends "false"' --include=network-manager,netplan.io bookworm all
cp -an all/lib/. all/usr/lib/
cd all
programs=(usr/sbin/NetworkManager usr/libexec/netplan/generate)
{
	printf '%s\n' "${programs[@]}" usr/lib/systemd/system/NetworkManager.service usr/share/dbus-1/system.d/org.freedesktop.NetworkManager.conf
	for program in "${programs[@]}"; do chroot . /lib64/ld-linux-x86-64.so.2 --list "/$program"; done |
		sed -n 's|.* => .*\(/x86_64-linux-gnu/[^ ]*\).*|usr/lib\1|p' | sort -u |
		while read -r library; do [ -e "$1/$library" ] || echo "$library"; done
} | tar -c --dereference -f ../managers.tar -T -
tar -r -f ../managers.tar usr/lib/systemd/system-generators/netplan
modprobe -d "$2" -S "$(ls "$2/lib/modules")" --show-depends bonding | sed -n 's|^insmod .*/kernel/\+\(lib/modules/[^ ]*\).*|\1|p' |
	tar -r -f ../managers.tar -C "$2" --transform 's|^|usr/|' -T -
cd ..
rm -r all
