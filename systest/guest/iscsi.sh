# shellcheck shell=sh
# Functions that use open-iscsi. A line for the guest starts with ". /iscsi.sh;" to call them.

# iscsi_login INITIATOR TARGET PORTAL [SECRET] logs in, and prints the device of LUN 1.
iscsi_login() {
	if ! pidof iscsid >/dev/null; then
		echo InitiatorName=iqn.2026-01.test:default >/etc/iscsi/initiatorname.iscsi
		# A slow guest must not take a late answer for a lost connection.
		printf 'node.conn[0].timeo.%s\n' 'noop_out_interval = 0' 'noop_out_timeout = 0' 'login_timeout = 120' >/etc/iscsi/iscsid.conf
		iscsid </dev/null >/dev/null 2>&1 || return
	fi
	iface=${1##*:}
	node="iscsiadm -m node -T $2 -p $3 -I $iface"
	{
		[ -e "/etc/iscsi/ifaces/$iface" ] || { iscsiadm -m iface -I "$iface" -o new && iscsiadm -m iface -I "$iface" -o update -n iface.initiatorname -v "$1"; } || return
		$node -o new || return
		[ -z "$4" ] || $node -o update -n node.session.auth.authmethod -v CHAP -n node.session.auth.username -v "$1" -n node.session.auth.password -v "$4" || return
		$node --login || return
	} >/dev/null
	until iscsi_device "$1" "$2"; do sleep 0.2; done
}

# iscsi_device INITIATOR TARGET prints the device of LUN 1.
iscsi_device() {
	for session in /sys/class/iscsi_session/*; do
		[ "$(cat "$session/initiatorname" "$session/targetname" | xargs)" = "$1 $2" ] || continue
		for disk in "$session"/device/target*/*:1/block/*; do
			[ -b "/dev/${disk##*/}" ] && head -c 0 "/dev/${disk##*/}" 2>/dev/null && echo "/dev/${disk##*/}" && return
		done
	done
	return 1
}

# iscsi_logout INITIATOR TARGET
iscsi_logout() { iscsiadm -m node -T "$2" -I "${1##*:}" --logout >/dev/null; }

# iscsi_export TARGET FILE PORTAL INITIATOR... shares a file through LIO and a loop device, without Redoubt or CHAP.
iscsi_export() (
	set -e
	store=/sys/kernel/config/target/core/iblock_0/${1##*:}
	group=/sys/kernel/config/target/iscsi/$1/tpgt_1
	loop=$(losetup -f)
	losetup "$loop" "$2"
	mkdir -p /var/target/pr "$store" "$group/lun/lun_1" "$group/np/$3"
	echo "udev_path=$loop" >"$store/control"
	echo "$1" | md5sum | cut -c-32 >"$store/wwn/vpd_unit_serial"
	for attribute in enable attrib/emulate_tpu; do echo 1 >"$store/$attribute"; done
	echo 1048576 >"$store/attrib/max_unmap_lba_count"
	ln -s "$store" "$group/lun/lun_1/disk"
	echo 0 >"$group/attrib/authentication"
	shift 3
	for initiator; do
		mkdir -p "$group/acls/$initiator/lun_1"
		ln -s "$group/lun/lun_1" "$group/acls/$initiator/lun_1/disk"
	done
	echo 1 >"$group/enable"
)
