// Package restore holds the packages that get data back out of a recovery point, as files, images or
// devices.
package restore
