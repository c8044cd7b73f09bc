# Functions for the guest of TestCaptureUnderAppArmor. The VM stays paused, and is written through QEMU's monitor.
# shellcheck shell=bash
set -euo pipefail
[ -f /serve.sh ] # only in a test guest
cd /var/lib/libvirt/images
disks=(vda vdb)

node() { redoubt --socket /run/node/admin.sock "$@"; }

start_site() {
	redoubt ca init --dir /root/ca
	redoubt ca issue --ca /root/ca --role source --name host --out /etc/redoubt/identity
	redoubt ca issue --ca /root/ca --role target --name node --out /root/identity
	echo '{name: host, advertise: "127.0.0.1:7700", source: {targets: ["127.0.0.1:7701"]}}' >/etc/redoubt/redoubtd.yaml
	echo '{name: node, listen: "127.0.0.1:7701", advertise: "127.0.0.1:7701", identity: /root/identity, data_dir: /root/data,
		run_dir: /run/node, libvirt: {socket: /none}, target: {bootstrap: [{name: node, address: "127.0.0.1:7701"}]}}' >/root/node.yaml
	systemd-run --service-type=notify redoubtd --config /root/node.yaml
	systemctl start redoubtd
}

start_vm() {
	local disk devices=
	for disk in "${disks[@]}"; do
		qemu-img create -f qcow2 "$disk.qcow2" 4M
		truncate -s 4M "$disk.record"
		devices+="<disk><driver type='qcow2'/><source file='$PWD/$disk.qcow2'/><target dev='$disk'/><alias name='ua-$disk'/></disk>"
	done
	echo "<domain type='qemu'><name>vm</name><memory unit='MiB'>16</memory><os><type arch='x86_64'>hvm</type></os>
		<devices>$devices<controller type='usb' model='none'/><memballoon model='none'/></devices></domain>" >vm.xml
	virsh 'define vm.xml; start vm --paused'
}

# while_paused COMMANDS runs virsh while no snapshot is open.
while_paused() {
	redoubt group pause vm
	virsh "$1"
	redoubt group resume vm
}

# write N changes block N of each disk, and of its record.
write() {
	local disk command pattern=$1
	for disk in "${disks[@]}"; do
		command="write -P $((pattern += 100)) $(($1 * 128))k 64k"
		virsh qemu-monitor-command vm --hmp "qemu-io -d /machine/peripheral/ua-$disk/virtio-backend \"$command\""
		qemu-io -f raw -c "$command" "$disk.record"
	done
}

# point NAME checks that QEMU is confined, takes a recovery point, and compares it with the records.
point() {
	local disk
	grep -x 'libvirt-.* (enforce)' "/proc/$(</run/libvirt/qemu/vm.pid)/attr/current"
	until redoubt bookmark vm "$1"; do sleep 2; done
	for disk in "${disks[@]}"; do
		until node export --force --hash none --to point --at "bookmark:$1" "vm/$disk"; do sleep 2; done
		cmp point "$disk.record"
	done
}
