// Package install holds the packages that create a site and add computers to it.
package install
