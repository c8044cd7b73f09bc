// Command relay measures what a relay adds to replication lag and to the write downtime of a
// planned failover. It runs the real daemons in network namespaces, with a link of 4 MiB/s and a
// round trip of 20 ms between the two sites, and takes each measurement with and without a relay.
//
// It needs root, ip, iptables and /dev/net/tun. See docs/plan/performance.md for results.
package main
