# shellcheck shell=sh
# Installs the package on standard input. Arguments: deb or rpm, its SHA-256, its version.
refuse() {
	printf 'error: %s\nhint: %s\n' "$1" "$2" >&2
	exit 1
}
folder=$(mktemp -d /var/tmp/redoubt-install.XXXXXX)
trap 'rm -rf "$folder"' EXIT
trap 'exit 1' HUP INT PIPE TERM
package=$folder/redoubt.$1
cat >"$package"
echo "$2  $package" | sha256sum --check --status ||
	refuse "the copy of the package does not match its checksum" "run the command again"

# Into a file: a connection that breaks does not end the package manager halfway.
# Neither dpkg nor rpm waits for its lock here, so the command is repeated for five minutes.
logged() {
	tries=300
	until "$@" >"$folder/log" 2>&1; do
		grep -Eq "locked by another process|can't create transaction lock.*temporarily unavailable" "$folder/log" ||
			{ cat "$folder/log" >&2; exit 1; }
		tries=$((tries - 1))
		[ "$tries" -gt 0 ] ||
			refuse "another program has locked the package manager for five minutes" "run the command again when that program has finished"
		sleep 1
	done
}

case $1 in
deb)
	# Also one that was removed: its data has stayed.
	last=$(dpkg-query --show --showformat '${Version}' redoubt 2>/dev/null) || true
	dpkg --compare-versions "${last%-*}" le "$3" ||
		refuse "the host's Redoubt version ${last%-*} is newer than $3" "set --packages to a directory with packages of the newer version"
	logged dpkg --install "$package"
	;;
# rpm refuses an older package by itself. The package has no signature; its checksum was verified above.
rpm) logged rpm --upgrade --replacepkgs --nosignature "$package" ;;
esac
