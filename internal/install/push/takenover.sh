# Fails if a daemon runs that is not of version $1: the package leaves the previous
# one running where a reload would do harm. A reload under way is waited for.
for _ in $(seq 30); do
	case $(systemctl is-active redoubtd) in active | reloading) ;; *) exit 0 ;; esac
	runs=$("/proc/$(systemctl show --value --property MainPID redoubtd)/exe" --version) || true
	case " $runs " in *" $1 "*) exit 0 ;; esac
	sleep 1
done
echo "error: version $1 is installed, but the previous daemon is still running: $runs" >&2
echo "hint: a reload would have disconnected clients, or failed; to finish the upgrade, run on the host: systemctl reload redoubtd" >&2
exit 1
