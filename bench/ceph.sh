#!/usr/bin/env bash
# Runs a Ceph cluster with three BlueStore OSDs in the directory $1, on the loopback address $2.
# $3 is the size of each OSD in bytes. It prints its daemons' process IDs when the pools rbd (two copies)
# and ec (2+1) are ready, and stops when its input ends. bench/DESIGN.md explains the settings.
set -eu
cd "$1"
exec 3>&1 >log 2>&1
trap 'kill -9 $(jobs -p); wait' EXIT
export CEPH_CONF=$1/ceph.conf
id=$(cat /proc/sys/kernel/random/uuid)
cat >ceph.conf <<-END
	[global]
	fsid = $id
	mon host = v2:$2:3300
	ms bind msgr1 = false
	ms cluster mode = secure
	ms service mode = secure
	ms client mode = secure
	keyring = $1/keyring
	run dir = $1
	crash dir = $1
	admin socket =
	log file =
	mon cluster log file = /dev/null
	mon data = $1/mon
	mon data avail crit = 0
	paxos propose interval = 0.05
	osd pool default size = 2
	osd pool default pg autoscale mode = off
	osd crush chooseleaf type = 0
	$(printf 'debug %s = 0/0\n' asok auth bdev bluefs bluestore crush finisher heartbeatmap journaler monc ms objecter osd perfcounter rbd rocksdb throttle)
	[client]
	rbd cache writethrough until flush = false
	rbd journal max payload bytes = 8M
	[osd]
	public addr = $2
	cluster addr = $2
	# Without this socket, an OSD does not answer "ceph tell" either.
	admin socket = $1/osd\$id.sock
	osd data = $1/osd\$id
	bluestore block size = $3
	bluestore debug enforce settings = ssd
END
ceph-authtool --create-keyring keyring --gen-key --name mon. --cap mon 'allow *'
for name in client.admin osd.{0,1,2}; do
	ceph-authtool keyring --gen-key --name "$name" --cap mon 'allow *' --cap osd 'allow *' --cap mgr 'allow *'
done
monmaptool --create --fsid "$id" --addv a "[v2:$2:3300]" monmap
mkdir mon osd{0,1,2}
ceph-mon --id a --mkfs --monmap monmap
ceph-mon --id a -f 3>&- &
for osd in 0 1 2; do
	uuid=$(cat /proc/sys/kernel/random/uuid)
	ceph --connect-timeout 120 osd create "$uuid"
	ceph-osd --id $osd --mkfs --osd-uuid "$uuid"
	ceph-osd --id $osd -f 3>&- &
done
ceph osd set noscrub
ceph osd set nodeep-scrub
ceph osd erasure-code-profile set ec k=2 m=1 crush-failure-domain=osd
ceph osd pool create rbd 64
ceph osd pool create ec 64 64 erasure ec
timeout 120 rbd pool init rbd
ceph osd pool set ec allow_ec_overwrites true
jobs -p | paste -s >&3
read -r _ || true
