#!/bin/sh
# Before a removal (dpkg says "remove", rpm 0), not before an upgrade: the daemons are
# stopped, unless that would take disks from under their users.
set -e
case $1 in remove | 0) ;; *) exit 0 ;; esac

refuse() {
	echo "redoubt was not removed: $1" >&2
	echo "Stop the programs that use the disks, unmount their file systems, and run: systemctl stop $unit" >&2
	exit 1
}
if [ -d /run/systemd/system ]; then
	for role in '' source target; do
		unit=redoubtd${role:+@$role}
		systemctl --quiet is-active "$unit" || continue
		disks=$(/usr/bin/redoubt --socket "/run/redoubt${role:+-$role}/admin.sock" --timeout 20s disk list) ||
			refuse "the daemon did not report whether clients are connected."
		used=$(echo "$disks" | awk -F '  +' 'NR > 1 && $6 > 0 { printf " %s/%s", $1, $2 }')
		[ -z "$used" ] || refuse "clients are connected to$used."
	done
	systemctl stop redoubt-files.socket redoubt-restore.socket redoubt-query.socket redoubt-share.socket redoubt-share.service redoubtd.socket redoubtd.service 'redoubtd@*.service' 'redoubt-files@*.service' 'redoubt-restore@*.service' 'redoubt-query@*.service' 'redoubt-server-*'
	/usr/bin/redoubtd share-agent remove-all || true
fi
/usr/share/redoubt/libvirt/allow-qemu --undo || true
/usr/share/redoubt/proxmox/link-plugin --undo || true
rm -rf /var/cache/redoubt-files
rm -f /etc/libvirt/hooks/qemu.d/redoubt # written by "redoubt vm protect"
systemctl --quiet disable redoubtd.socket redoubtd.service || true # a masked unit
systemctl --quiet disable redoubtd@source.service redoubtd@target.service || true
