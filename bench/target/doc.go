// Command target measures the secondary site with the real programs: how fast one and
// eight groups are taken in, beside nbdcopy of the same images to nbdkit, at which cost,
// and how fast a point is read back. The clock runs from the start of the source until all
// is committed (TLS, 2+1, fsync).
//
// Both sides find the same memory: page cache in memory that a virtual machine must first
// get from its host costs three to five times as much processor time as in memory that was
// just freed. So a file of twice the payload is written and removed before each
// measurement, and the sides take turns in who begins. All readers find the shards on the
// disk alone (package coldcache): the second one would read what the first has brought
// into the page cache.
//
// The ext4 image holds the first GiB of a folder in the order of names (-tree, -tree-mib).
// With -bin other programs are measured: compare them by turns, processor time before
// rates. The sites encrypt; -encryption measures what that costs.
package main
