#!/bin/sh
# After an installation or an upgrade: dpkg says "configure", rpm counts the installed
# versions. Nothing is enabled or started; a daemon that runs is taken over in place.
set -e
case $1 in configure | [1-9]) ;; *) exit 0 ;; esac

systemd-sysusers redoubt.conf
systemd-tmpfiles --create redoubt.conf || true # it needs /proc, and runs again at boot
/usr/share/redoubt/libvirt/allow-qemu || echo "redoubt: could not install the AppArmor or SELinux rules that let QEMU use protected disks: see /usr/share/doc/redoubt/docs/guides/hypervisors.md"
/usr/share/redoubt/proxmox/link-plugin || echo "redoubt: could not install the storage plug-in for Proxmox VE: see /usr/share/doc/redoubt/docs/guides/proxmox.md"
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload

systemctl try-restart redoubt-share.service || true # iSCSI initiators stay connected

if [ -f /etc/systemd/system/redoubtd.service ]; then
	echo "redoubt: /etc/systemd/system/redoubtd.service is used in place of this package's unit."
	echo "If it comes from \"make install\": see /usr/share/doc/redoubt/docs/start/install.md"
fi

later() {
	echo "redoubt: the previous version is still running: $1"
	echo "Finish the upgrade with: systemctl reload $unit"
}
for role in '' source target; do
	unit=redoubtd${role:+@$role}
	systemctl --quiet is-active "$unit" || continue
	systemctl start redoubt-files.socket redoubt-restore.socket redoubt-query.socket redoubt-share.socket || true # a reload would not start them
	if ! disks=$(/usr/bin/redoubt --socket "/run/redoubt${role:+-$role}/admin.sock" --timeout 20s disk list); then
		later "the daemon did not report whether clients are connected."
		continue
	fi
	# Connections to a node's exports, and those over TLS, are not handed over.
	cut=$(echo "$disks" | awk -F '  +' 'NR > 1 && $6 > 0 && ($4 != "production" || / nbds:/) { printf " %s/%s", $1, $2 }')
	if [ -n "$cut" ]; then
		later "a reload would disconnect clients of$cut."
	elif ! systemctl reload "$unit"; then
		later "the new version would not start; run journalctl -u $unit for details."
	fi
done
