#!/bin/sh
# After a removal or a purge. Neither deletes data: a journal may hold writes that are
# nowhere else, and a recovery point may be under a hold.
set -e
case $1 in
remove | 0)
	[ ! -d /run/systemd/system ] || systemctl daemon-reload
	;;
purge)
	id=/etc/redoubt/identity
	for f in /etc/redoubt/redoubtd.yaml $id/node.key $id/node.crt $id/ca.crt $id/retired.crt $id/site.json $id/joining.key $id/authority-*.key; do
		[ -e "$f" ] || continue
		echo "redoubt: deleting $f"
		rm "$f"
	done
	rmdir /etc/redoubt/identity /etc/redoubt 2>/dev/null || true # scripts of the administrator stay
	;;
*) exit 0 ;;
esac
[ ! -d /var/lib/redoubt ] || echo "redoubt: journals and recovery points in /var/lib/redoubt are kept"
[ ! -d /var/lib/redoubt-devices ] || echo "redoubt: the list of groups and devices in /var/lib/redoubt-devices is kept"
if [ "$1" = purge ] && [ -d /var/lib/redoubt ]; then
	echo "redoubt: delete the kept directories if you no longer need them; until then, a node cannot join another site"
fi
