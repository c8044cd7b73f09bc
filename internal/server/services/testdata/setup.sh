#!/bin/bash
# Writes the units of TestUnderSystemd below the current directory, which is the container's root.
set -ef
test -f redoubt-test-container
cd etc/systemd/system

# unit NAME WANTED_BY LINE...
unit() {
	name=$1 by=$2
	shift 2
	printf '%s\n' "$@" >"$name"
	[ -z "$by" ] || { mkdir -p "$by.wants" && ln -s "../$name" "$by.wants/"; }
}
forever='ExecStart=sleep infinity'
unit db.service multi-user.target '[Service]' "$forever" Restart=always 'ExecStartPre=sh -c "echo +db >>/order"' 'ExecStop=sh -c "echo -db >>/order"'
unit 'web\x2dshop.service' multi-user.target '[Unit]' After=db.service RefuseManualStop=yes \
	'[Service]' "$forever" 'ExecStartPre=sh -c "echo +web >>/order"' 'ExecStop=sh -c "sleep 0.5; echo -web >>/order"'
unit once.service multi-user.target '[Service]' Type=oneshot RemainAfterExit=yes 'ExecStart=sh -c "echo once >>/run/once"'
unit leaky.service multi-user.target '[Service]' User=daemon KillMode=process 'ExecStart=sh -c "env --ignore-signal=TERM sleep infinity & exec sleep infinity"'
unit early.service multi-user.target '[Unit]' DefaultDependencies=no '[Service]' "$forever"
unit job.service '' '[Service]' "$forever"
unit job.socket sockets.target '[Socket]' ListenStream=/run/job.sock 'ExecStartPre=touch /listened'
unit job.timer timers.target '[Timer]' OnActiveSec=1d
unit job.path paths.target '[Path]' PathExists=/run/job
unit vpn.service redoubtd.service '[Unit]' 'Requires=vpn\x2dkeys.service' '[Service]' 'ExecStart=tail -f /dev/null'
unit 'vpn\x2dkeys.service' '' '[Service]' 'ExecStart=tail -f /dev/null'

# Each of these moves its process into a scope like those of runc, which a shutdown does not stop.
scope='systemd-run --scope -p DefaultDependencies=no --unit=%N bash /%N.sh'
unit container.service '' '[Unit]' DefaultDependencies=no '[Service]' "ExecStart=$scope"
unit storage.service '' '[Unit]' DefaultDependencies=no '[Service]' "ExecStart=$scope"
unit terminal.service '' '[Unit]' DefaultDependencies=no '[Service]' "ExecStart=sh -c 'tail -f /dev/null | script -qc \"exec $scope\" /dev/null'"
echo 'trap "sleep 0.5; echo -container >>/order; exit" TERM; >/run/container.ready; while :; do sleep 0.2; done' >../../../container.sh
echo 'trap "" TERM; trap "echo hangup >/hangup; exit" HUP; >/run/terminal.ready; while :; do sleep 0.2; done' >../../../terminal.sh
echo "mkfifo /run/storage.fifo; exec -a @storage bash -c '>/run/storage.ready; read <>/run/storage.fifo'" >../../../storage.sh
unit stopped.service '' '[Unit]' DefaultDependencies=no {Requires,After}=shutdown.target '[Service]' Type=oneshot 'ExecStart=touch /stopped'

# These two have the order of their namesakes.
unit firewalld.service '' '[Unit]' {Before,Wants}=network-pre.target '[Service]' 'ExecStart=tail -f /dev/null' '[Install]' WantedBy=multi-user.target
unit cloud-init.service '' '[Unit]' DefaultDependencies=no 'After=networking.service systemd-networkd-wait-online.service' 'Before=sysinit.target network-online.target' \
	'[Service]' Type=oneshot RemainAfterExit=yes ExecStart=true '[Install]' WantedBy=multi-user.target

unit nic.service local-fs.target '[Unit]' DefaultDependencies=no Before=local-fs.target '[Service]' Type=oneshot RemainAfterExit=yes \
	'ExecStart=ip link add eth0 type veth peer name peer0' 'ExecStart=ip link set peer0 up'
ln -s /dev/null systemd-networkd-wait-online.service
ln -s /dev/null NetworkManager-wait-online.service
cd ../..
printf '%s\n' 'auto eth0' 'iface eth0 inet static' 'address 192.0.2.1/24' >network/interfaces
printf '%s\n' '[Match]' Name=eth0 '[Network]' Address=192.0.2.1/24 >systemd/network/eth0.network
printf '%s\n' '[main]' plugins=keyfile 'no-auto-default=*' >NetworkManager/NetworkManager.conf
umask 077
printf '%s\n' '[connection]' id=eth0 type=ethernet interface-name=eth0 '[ipv4]' method=manual address1=192.0.2.1/24 >NetworkManager/system-connections/eth0.nmconnection
