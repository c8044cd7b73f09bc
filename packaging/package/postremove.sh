#!/bin/sh
# After a removal or a purge. Neither deletes data: a journal may hold writes that are
# nowhere else, and a recovery point may be under a hold.
set -e
case $1 in
remove | 0)
	[ ! -d /run/systemd/system ] || systemctl daemon-reload
	;;
purge)
	for f in redoubtd.yaml identity/node.key identity/node.crt identity/ca.crt; do
		[ -e "/etc/redoubt/$f" ] || continue
		echo "redoubt: deleting /etc/redoubt/$f"
		rm "/etc/redoubt/$f"
	done
	rmdir /etc/redoubt/identity /etc/redoubt 2>/dev/null || true # scripts of the administrator stay
	;;
*) exit 0 ;;
esac
[ ! -d /var/lib/redoubt ] || echo "redoubt: journals and recovery points in /var/lib/redoubt are kept"
