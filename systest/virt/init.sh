#!/bin/busybox sh
# A server in small: it mounts a file system, keeps a ledger, listens on a port, has the
# guest agent, and shuts down properly when the agent or the power button asks for it.
/bin/busybox --install -s /bin
export PATH=/bin:/sbin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
while read -r module; do insmod "/$module"; done </modules
ip link set lo up
if [ -e /sys/class/net/eth0 ]; then
	ip link set eth0 up
	ip addr add 192.0.2.10/24 dev eth0
fi
[ -z "$MOUNT" ] || mount -t ext4 "/dev/$MOUNT" /mnt
: >/tmp/record
[ -z "$LEDGER" ] || scribe "$LEDGER" >>/tmp/record 2>&1 &
scribe=$!

mkfifo /tmp/off
printf '#!/bin/sh\necho >/tmp/off\n' >/sbin/shutdown
chmod +x /sbin/shutdown
button=$(grep -l 'Power Button' /sys/class/input/event*/device/name | cut -d/ -f5)
dd if="/dev/input/$button" of=/dev/null bs=24 count=1 status=none && /sbin/shutdown &

until port=$(grep -l guest_agent /sys/class/virtio-ports/*/name); do sleep 0.1; done
httpd -p 80 -h /tmp
qemu-ga --path "/dev/$(echo "$port" | cut -d/ -f5)" --statedir /tmp &
echo "guest is ready" | tee /dev/tty0

cat /tmp/off
touch /tmp/closing
wait "$scribe"
tail -n 1 /tmp/record
[ -z "$MOUNT" ] || umount /mnt
echo "guest has shut down"
poweroff -f
