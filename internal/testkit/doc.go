// Package testkit holds the packages that test Redoubt: a model of the disks, a simulated site, S3
// servers, a vCenter and the code of earlier releases.
package testkit
