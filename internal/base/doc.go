// Package base holds small libraries that know nothing about replication, and import only each other and
// the root package.
package base
