// Package push installs Redoubt on other hosts through the system's ssh.
//
// It keeps no state. Each run surveys the host and does what is missing there, so a
// second run repairs what the first one left. A host needs sh, coreutils, systemd, and
// dpkg or rpm.
package push
