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
logged() { "$@" >"$folder/log" 2>&1 || { cat "$folder/log" >&2; exit 1; }; }

case $1 in
deb)
	# Also one that was removed: its data has stayed.
	last=$(dpkg-query --show --showformat '${Version}' redoubt 2>/dev/null) || true
	dpkg --compare-versions "${last%-*}" le "$3" ||
		refuse "its version ${last%-*} is newer than $3" "name packages of that version with --packages"
	logged dpkg --install "$package"
	;;
rpm) logged rpm --upgrade --replacepkgs "$package" ;; # refuses an older one by itself
esac
