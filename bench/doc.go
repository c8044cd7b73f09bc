// Command bench measures Redoubt in the states that users run it in: with
// replication on, after a failover, and when idle. It compares each with Ceph, or with
// what a user would have without Redoubt, and can also compare two revisions. Run it with
// `make bench`; DESIGN.md explains what the figures mean.
package main
