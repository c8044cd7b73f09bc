#!/bin/sh
# Runs in a server that has the cards 5 to 8 and the content of managers.tar. From the next boot, each
# network manager configures one interface.
set -e
depmod
mkdir -p /etc/network/interfaces.d /etc/NetworkManager/system-connections /etc/netplan /etc/systemd/network/bond1.network.d
cat >/etc/network/interfaces <<-END
	auto lo
	iface lo inet loopback
	source interfaces.d/*
END
cat >/etc/network/interfaces.d/lan <<-END
	auto enp0s3
	iface enp0s3 inet static
	  address 192.0.2.7
	  netmask 255.255.255.0
	  broadcast 192.0.2.255
	  gateway 192.0.2.1
	  post-up ip route add 10.50.0.0/16 via 192.0.2.2
END
printf '%s\n' '[main]' dns=none 'no-auto-default=*' '[keyfile]' 'unmanaged-devices=*,except:interface-name:enp0s5' >/etc/NetworkManager/NetworkManager.conf
printf '%s\n' '[connection]' id=five type=ethernet interface-name=enp0s5 '[ipv4]' method=manual address1=10.1.0.7/24 '[ipv6]' method=disabled \
	>/etc/NetworkManager/system-connections/five.nmconnection
# QEMU's vmxnet3 receives nothing at a changed MAC address, so the members keep theirs.
printf '%s\n' '[NetDev]' Name=bond1 Kind=bond '[Bond]' Mode=active-backup FailOverMACPolicy=active >/etc/systemd/network/bond1.netdev
printf '%s\n' '[Match]' 'Name=enp0s6 enp0s7' '[Network]' Bond=bond1 >/etc/systemd/network/members.network
printf '%s\n' '[Match]' Name=bond1 >/etc/systemd/network/bond1.network
printf '%s\n' '[Network]' Address=10.2.0.7/24 >/etc/systemd/network/bond1.network.d/address.conf
cat >/etc/netplan/eight.yaml <<-END
	network:
	  version: 2
	  ethernets:
	    enp0s8:
	      addresses: [10.3.0.7/24, "2001:DB8:3:0::7/64"]
END
chmod 600 /etc/NetworkManager/system-connections/five.nmconnection /etc/netplan/eight.yaml
echo nameserver 192.0.2.1 >/etc/resolv.conf
echo 192.0.2.7 srv1.example.test >>/etc/hosts
# Each card answers only for its own addresses, and announces them when it comes up.
printf 'net.ipv4.conf.all.%s=1\n' arp_ignore arp_notify >/etc/sysctl.d/arp.conf
systemctl -q enable NetworkManager systemd-networkd
systemctl -q mask systemd-networkd-wait-online
sync
