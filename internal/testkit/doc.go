// Package testkit holds the packages that test Redoubt: a model of the disks, a simulated site and S3
// servers.
package testkit
