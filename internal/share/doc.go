// Package share holds the packages that share protected disks over iSCSI.
package share
