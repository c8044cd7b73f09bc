// Package guestfs reads the files on a protected disk without mounting it: partitions of
// GPT and MBR, and ext2, ext3 and ext4 with their journal replayed in memory. Package appliance
// reads the other formats. Both present files as a Node, which Walk and Versions work on.
//
// A disk is hostile input. No allocation follows a number on it without a fixed bound, and
// every loop without such a bound reads the disk: a reader that fails after a deadline
// bounds the time. What does not fit together is redoubt.ErrCorrupt. Checksums of a file
// system are not verified.
//
// It uses no library because those at hand allocate what the disk tells them to, which no
// recover survives, replay no journal, and return wrong data without an error: go-diskfs 1.9.4
// for the holes of a file, masahiro331/go-ext4-filesystem for an extent of the full length.
package guestfs
