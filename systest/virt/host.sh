#!/bin/sh
# Furnishes new mount and network namespaces for a libvirtd whose state lies in the
# folder $1. When its input ends, so does every process in them.
# $2 is "true" if guests may use KVM. $3 is empty, or a folder with packages to lay over /usr.
# $4 is "true" if the host has the network of the test, which is then left as it is.
set -eu
cd "$1"
mount -t tmpfs -o mode=755 run /run
if [ -n "$3" ]; then
	mkdir -p usr # for further files of the test
	mount -t overlay -o "ro,lowerdir=$1/usr:$3/usr:/usr" packages /usr
	for modules in "$3"/usr/lib/*/libvirt "$3"/usr/lib/*/qemu; do # hide those of the installed version
		mount --bind -o ro "$modules" "${modules#"$3"}"
	done
fi
for dir in etc/libvirt var/lib/libvirt var/log var/cache/libvirt; do
	mkdir -p "root/$dir"
	mount --bind "root/$dir" "/$dir"
done
mkdir -p /var/lib/libvirt/images /var/lib/libvirt/boot /var/log/libvirt
[ ! -d /var/lib/swtpm-localca ] || mount -t tmpfs ca /var/lib/swtpm-localca
if [ "$2" = true ]; then # the device as udev sets it up on a hypervisor host
	cp -a /dev/kvm /run/kvm
	chgrp kvm /run/kvm
	chmod 660 /run/kvm
	mount --bind /run/kvm /dev/kvm
elif [ -e /dev/kvm ]; then
	install -m 0 /dev/null no-kvm
	mount --bind no-kvm /dev/kvm
fi
if [ "$4" = true ]; then
	mount --bind /sys /sys # without control groups
else
	mount -t sysfs sys /sys # of this network, and without control groups
	ip link set lo up
	ip address add 127.0.0.2/8 dev lo # SPICE does not listen on a host that has only 127.0.0.1
fi
cat >/etc/libvirt/qemu.conf <<-END
	security_driver = "none"
	cgroup_controllers = [ ]
	namespaces = [ ]
END
cat >/etc/libvirt/libvirtd.conf <<-END
	host_uuid = "$(cat /proc/sys/kernel/random/uuid)"
	auth_unix_rw = "none"
	auth_unix_ro = "none"
	unix_sock_rw_perms = "0700"
END
virtlogd --daemon
ln -s "/proc/$$/root/run/libvirt/libvirt-sock" libvirt-sock
echo ready
read -r _ || true
for p in /proc/[0-9]*; do
	if [ "$p" != "/proc/$$" ] && [ "$p/ns/mnt" -ef "/proc/$$/ns/mnt" ]; then
		kill -9 "${p#/proc/}" || true
	fi
done
