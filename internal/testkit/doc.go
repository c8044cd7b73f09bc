// Package testkit holds the packages that test Redoubt: a model of the disks, a simulated site, S3
// servers and a vCenter.
package testkit
