# Prints what decides about an installation, as KEY=VALUE, and changes nothing.
# The arguments are the folders whose free KiB count.
for release in /etc/os-release /usr/lib/os-release; do
	if [ -r $release ]; then . $release; break; fi
done
echo "system=${PRETTY_NAME:-$(uname -s)}"
[ ! -d /run/systemd/system ] || echo systemd=yes
echo "kernel=$(uname -r)"
[ -e /sys/kernel/btf/vmlinux ] || echo btf=no
[ ! -e /usr/local/bin/redoubtd ] || echo unpackaged=yes
echo "uuid=$(cat /sys/class/dmi/id/product_uuid 2>/dev/null)"
echo "macs=$(cat /sys/class/net/*/address /sys/class/net/*/bonding_slave/perm_hwaddr 2>/dev/null | tr '\n' ' ')"

# Pages do not count: many images are set up to leave them out.
intact() { grep -Eq ' /usr/(bin|lib)/' || echo intact=yes; }

case " $ID $ID_LIKE " in
*" debian "* | *" ubuntu "*)
	echo format=deb
	echo "arch=$(dpkg --print-architecture)"
	status=$(dpkg-query --show --showformat '${db:Status-Status}' redoubt 2>/dev/null) || status=not-installed
	case $status in
	not-installed | config-files) ;;
	*) dpkg-query --show --showformat 'version=${Version}\n' redoubt ;;
	esac
	[ "$status" != installed ] || dpkg --verify redoubt | intact
	;;
*" rhel "* | *" fedora "* | *" centos "* | *" suse "*)
	echo format=rpm
	echo "arch=$(uname -m)"
	if rpm --quiet --query redoubt; then
		rpm --query --queryformat 'version=%{VERSION}\n' redoubt
		rpm --verify redoubt | intact
	fi
	;;
esac
for folder; do
	[ ! -d "$folder" ] || echo "$folder=$(df -k --output=avail "$folder" | tail -n 1)"
done
