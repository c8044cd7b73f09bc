package main

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// Lines of the packaged unit that no other test would miss.
func TestPackagedUnit(t *testing.T) {
	text, err := os.ReadFile("../../packaging/redoubtd.service")
	if err != nil {
		t.Fatal(err)
	}
	unit := map[string][]string{} // the words of each key, of all its lines
	for line := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && key[0] != '#' {
			unit[key] = append(unit[key], strings.Fields(value)...)
		}
	}
	for _, c := range []struct{ key, word, why string }{
		{"StartLimitIntervalSec", "0", "a disk, an address or a mount may come late: no number of starts is too large"},
		{"Restart", "on-failure", "production's disks are away while the daemon is"},
		{"After", "network-online.target", "a host that another site has taken over from must hear so as soon as it serves its disks"},
		{"Before", "libvirtd.service", "autostart needs the machines' disks"},
		{"Before", "virtqemud.service", "the same, with libvirt's modular daemons"},
		{"Before", "libvirt-guests.service", "guests write while the host shuts them down"},
		{"RuntimeDirectoryMode", "0710", "systemd sets it at each reload, and QEMU must still get through"},
		{"ExecStopPost", "--snapshot-guard", "a snapshot that stays open blocks migrations and fills its scratch space"},
		{"OOMPolicy", "continue", "a script that takes too much memory ends alone, not the disks"},
		{"FileDescriptorStoreMax", "4096", "the clients' connections outlive a restart there"},
		{"RuntimeDirectoryPreserve", "yes", "the sockets of redoubtd.socket lie there"},
		{"CapabilityBoundingSet", "CAP_KILL", "a script that has become another user must end at its time limit"},
		{"CapabilityBoundingSet", "CAP_LEASE", "an image of another owner is looked at for other users"},
		{"CapabilityBoundingSet", "CAP_SYS_RESOURCE", "the kernel must know that its own disks wait for the daemon"},
		{"CapabilityBoundingSet", "CAP_NET_ADMIN", "the kernel's NBD client is attached through netlink"},
		{"CapabilityBoundingSet", "CAP_SETUID", "images on a share with root_squash are opened as QEMU's user"},
		{"CapabilityBoundingSet", "CAP_SETGID", "and with its groups"},
		{"AmbientCapabilities", "CAP_SETUID", "systemd 255 drops it otherwise"},
		{"ExecStartPre", "/etc/libvirt/hooks'", "ReadWritePaths ignores a directory that does not exist"},
		{"SystemCallFilter", "@mount", "checks of recovery points mount them"},
		{"SystemCallFilter", "cachestat", "without it a sustained load is destaged through the page cache"},
		{"SystemCallFilter", "fanotify_init", "without it a program that keeps a busy image open may write to it unnoticed"},
		{"SystemCallFilter", "fanotify_mark", "fanotify_init is useless without it"},
	} {
		if !slices.Contains(unit[c.key], c.word) {
			t.Errorf("%s=%s has no %s: %s", c.key, strings.Join(unit[c.key], " "), c.word, c.why)
		}
	}
	for key, why := range map[string]string{
		"StartLimitBurst":          "after so many starts a late disk would stay away for good",
		"RestartPreventExitStatus": "a panic ends a Go program with the status of a bad configuration",
		"ProtectClock":             "before systemd 252 it forbids all block devices",
		"PrivateDevices":           "protected disks are devices",
	} {
		if words, ok := unit[key]; ok {
			t.Errorf("%s=%s: %s", key, strings.Join(words, " "), why)
		}
	}
	for _, target := range []string{"remote-fs.target", "remote-fs-pre.target"} {
		if slices.Contains(slices.Concat(unit["Before"], unit["After"]), target) {
			t.Errorf("an order towards %s: file systems on protected disks are mounted after the daemon, its own folders before it", target)
		}
	}
}

// The unit of a second daemon differs from the first only in its directories and its order.
func TestInstanceUnitMatches(t *testing.T) {
	settings := func(name string) []string {
		text, err := os.ReadFile("../../packaging/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool {
			return strings.HasPrefix(line, "#") || strings.HasPrefix(line, "Description=") || line == "Before=redoubtd.service"
		})
	}
	own := strings.NewReplacer("/etc/redoubt/", "/etc/redoubt-%i/", "Directory=redoubt\n", "Directory=redoubt-%i\n")
	want := own.Replace(strings.Join(settings("redoubtd.service"), "\n"))
	if got := strings.Join(settings("redoubtd@.service"), "\n"); got != want {
		t.Errorf("redoubtd@.service has:\n%s\nwant:\n%s", got, want)
	}
}
