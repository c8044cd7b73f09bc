// Package disk holds the packages that read, copy, compare and judge the content of disks, for either site.
package disk
