#!/bin/sh
# After a removal or a purge. Neither deletes data: a journal may hold writes that are
# nowhere else, and a recovery point may be under a hold.
set -e
case $1 in
remove | 0)
	[ ! -d /run/systemd/system ] || systemctl daemon-reload
	;;
purge)
	# "redoubt server protect" wrote these. They do nothing without the program, so a removal keeps them.
	units=/etc/systemd/system
	rm -f $units/redoubt-server-*.service $units/redoubt-server-hold.socket $units/sysinit.target.wants/redoubt-server-*.service $units/redoubtd*.service.d/redoubt-server.conf \
		/usr/lib/systemd/system-shutdown/redoubt-server /.redoubt-reboot
	for etc in /etc/redoubt /etc/redoubt-source /etc/redoubt-target; do
		id=$etc/identity
		for f in "$etc/redoubtd.yaml" "$id/node.key" "$id/node.crt" "$id/ca.crt" "$id/retired.crt" "$id/site.json" "$id/site.pub" "$id/joining.key" "$id/new-site" "$id"/authority-*.key "$id"/alerts-*.key; do
			[ -e "$f" ] || continue
			echo "redoubt: deleting $f"
			rm "$f"
		done
		[ ! -e "$id/storage.key" ] || echo "redoubt: $id/storage.key is kept, because it decrypts the recovery points"
		rmdir "$id" "$etc" 2>/dev/null || true # scripts of the administrator stay
	done
	;;
*) exit 0 ;;
esac
for data in /var/lib/redoubt /var/lib/redoubt-source /var/lib/redoubt-target; do
	[ ! -d $data ] || echo "redoubt: journals and recovery points in $data are kept"
done
[ ! -d /var/lib/redoubt-devices ] || echo "redoubt: the list of groups and devices in /var/lib/redoubt-devices is kept"
if [ "$1" = purge ] && [ -d /var/lib/redoubt ]; then
	echo "redoubt: delete the kept directories if you no longer need them; until then, a node cannot join another site"
fi
