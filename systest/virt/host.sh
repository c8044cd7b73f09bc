#!/bin/sh
# Furnishes new mount and network namespaces for a libvirtd whose state lies in the
# folder $1. When its input ends, so does every process in them.
set -eu
cd "$1"
mount -t tmpfs -o mode=755 run /run
mount -t sysfs sys /sys # of this network, and without control groups
for dir in etc/libvirt var/lib/libvirt var/log/libvirt var/cache/libvirt; do
	mkdir -p "root/$dir"
	mount --bind "root/$dir" "/$dir"
done
mkdir -p /var/lib/libvirt/images
[ ! -e /dev/kvm ] || { install -m 0 /dev/null no-kvm && mount --bind no-kvm /dev/kvm; } # emulation, wherever the tests run
ip link set lo up
cat >/etc/libvirt/qemu.conf <<-END
	security_driver = "none"
	cgroup_controllers = [ ]
	namespaces = [ ]
END
cat >/etc/libvirt/libvirtd.conf <<-END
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
