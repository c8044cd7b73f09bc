#!/bin/busybox sh
# The guest's only process of its own: it loads modules, sets up the network
# and then serves the host.
/bin/busybox --install -s /bin
export PATH=/bin:/sbin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mount -t tmpfs tmp /tmp
while read -r module; do insmod "/$module" || echo "cannot load $module"; done </modules
ip link set lo up
ip link set eth0 up
ip addr add 10.0.2.15/24 dev eth0
sh /serve.sh
poweroff -f
