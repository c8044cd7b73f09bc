#!/bin/sh
# Turns a host of host.sh into a Proxmox node named pve1, whose storage is the folder $1.
set -eu
mkdir -p /run/etc/upper /run/etc/work /run/qemu-server /run/lock/qemu-server
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc/upper,workdir=/run/etc/work etc /etc
rm -rf /etc/libvirt /etc/pve
mkdir -p /etc/pve/nodes/pve1/qemu-server
cd /etc/pve
ln -s nodes/pve1 local
ln -s nodes/pve1/qemu-server qemu-server
echo '{"nodename": "pve1", "version": 0}' >.members
echo '{"version": 1}' >.vmlist
printf 'dir: local\n\tpath %s\n\tcontent images\n' "$1" >storage.cfg
ip link add vmbr0 up type bridge
/usr/sbin/qmeventd >/dev/null 2>&1 &
until [ -S /run/qmeventd.sock ]; do sleep 0.1; done
