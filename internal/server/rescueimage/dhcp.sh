#!/bin/busybox sh
# shellcheck shell=dash disable=SC2154
# udhcpc runs this script with the lease in its environment.
[ "$1" = bound ] || exit 0
for server in $dns; do echo "nameserver $server"; done >/etc/resolv.conf
[ -z "$domain" ] || echo "search $domain" >>/etc/resolv.conf
ip -4 addr flush dev "$interface"
ip addr add "$ip/${mask:-32}" dev "$interface"
[ -z "$router" ] || ip route replace default via "${router%% *}" dev "$interface" onlink
