#!/bin/sh
# Runs a Ceph cluster with authentication, one monitor and one OSD that keeps its data in memory.
# $1 is its folder, $2 its ID, and $3 and $4 are the monitor's address and port. It prints the key
# of client.admin when the pool "rbd" exists, and stops when its input ends.
set -eu
cd "$1"
exec 3>&1 >log 2>&1
trap 'kill -9 ${mon:-} ${osd:-}; wait' EXIT
export CEPH_CONF="$1/ceph.conf"
cat >ceph.conf <<-END
	[global]
	fsid = $2
	mon host = v2:$3:$4
	ms bind msgr1 = false
	keyring = $1/keyring
	run dir = $1
	crash dir = $1
	admin socket =
	log file =
	mon cluster log file = /dev/null
	mon data = $1/mon
	mon data avail crit = 0
	paxos propose interval = 0.05
	osd pool default size = 1
	osd crush chooseleaf type = 0
	[osd]
	admin socket = osd.sock
	public addr = $3
	cluster addr = $3
	osd data = $1/osd
	osd objectstore = memstore
	memstore device bytes = 4G
END
ceph-authtool --create-keyring keyring --gen-key --name mon. --cap mon 'allow *'
for name in client.admin osd.0; do
	ceph-authtool keyring --gen-key --name $name --cap mon 'allow *' --cap osd 'allow *' --cap mgr 'allow *'
done
monmaptool --create --fsid "$2" --addv a "[v2:$3:$4]" monmap
mkdir mon osd
ceph-mon --id a --mkfs --monmap monmap
ceph-mon --id a -f 3>&- &
mon=$!
ceph --connect-timeout 120 osd create "$2"
ceph-osd --id 0 --mkfs --osd-uuid "$2"
ceph-osd --id 0 -f 3>&- &
osd=$!
ceph osd pool create rbd 1
timeout 120 rbd pool init rbd
ceph-authtool keyring --print-key --name client.admin >&3
read -r _ || true
