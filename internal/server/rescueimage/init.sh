#!/bin/busybox sh
# shellcheck shell=dash
# The first process of the rescue image. It mounts no disk, and the image has nothing that assembles one.
export PATH=/sbin:/bin
/bin/busybox --install -s /bin
mkdir -p /dev /proc /sys /run /tmp
mount -t devtmpfs dev /dev
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t tmpfs run /run
exec </dev/null >/dev/console 2>&1
# Some kernels are built to run /usr/sbin/modprobe.
echo /sbin/modprobe >/proc/sys/kernel/modprobe

# Loads the drivers of new devices, until no more appear.
load_drivers() {
	while read -r events </sys/kernel/uevent_seqnum && [ "$events" != "${seen:-}" ]; do
		seen=$events
		cat /sys/bus/*/devices/*/modalias 2>/dev/null | sort -u | tr '\n' '\0' | xargs -0 /sbin/modprobe -abq 2>/dev/null
		sleep 1
	done
}
load_drivers
while sleep 2; do load_drivers; done &
if [ -d /sys/firmware/efi ]; then
	/sbin/modprobe -q efivarfs
	mount -t efivarfs efivarfs /sys/firmware/efi/efivars
fi
ip link set lo up

while [ -c /dev/tty2 ]; do
	setsid sh -c 'exec sh <>/dev/tty2 >&0 2>&0'
	sleep 1
done &
while :; do
	redoubtd rescue-system
	sleep 2
done
