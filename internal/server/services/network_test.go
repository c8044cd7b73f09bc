package services

import (
	"strings"
	"testing"
)

func TestOrderOfTheNetworkAtBoot(t *testing.T) {
	// A plus marks a job that is running.
	for queue, want := range map[string]string{
		"db": "",
		"+cloud-init-local networking dbus polkit":          "",
		"NetworkManager polkit dbus":                        "dbus",
		"+systemd-networkd-wait-online ifup@eth0 firewalld": "firewalld",
		"wicked wickedd-nanny wickedd wickedd-dhcp4":        "wickedd-dhcp4",
		"+firewalld ifup@eth0":                              "",
		"+NetworkManager systemd-hostnamed":                 "systemd-hostnamed",
	} {
		jobs := []job{{bootUnit, true}}
		for name := range strings.FieldsSeq(queue) {
			name, running := strings.CutPrefix(name, "+")
			jobs = append(jobs, job{name + ".service", running})
		}
		if got := strings.TrimSuffix(nextToStart(jobs), ".service"); got != want {
			t.Errorf("%s: starts %q, want %q", queue, got, want)
		}
	}
}
