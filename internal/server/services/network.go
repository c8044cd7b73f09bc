package services

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// networkUnits are the units that may be needed to reach the secondary site, in the order in which they start.
const networkUnits = `
	dbus.socket dbus.service dbus-broker.service firewalld.service
	ovsdb-server.service ovs-vswitchd.service wpa_supplicant.service
	systemd-networkd.service systemd-resolved.service networking.service ifup@*.service NetworkManager.service dhcpcd.service
	wickedd-auto4.service wickedd-dhcp?.service wickedd.service wickedd-nanny.service wicked.service
	wg-quick@*.service openvpn@*.service openvpn-client@*.service strongswan*.service ipsec.service tailscaled.service`

// busServices are started on demand by those units, which then wait for them.
const busServices = "polkit.service systemd-hostnamed.service NetworkManager-dispatcher.service"

// job is an entry in systemd's queue.
type job struct {
	unit    string
	running bool
}

// listJobs returns the jobs that start units.
func listJobs(ctx context.Context) ([]job, error) {
	out, err := query(ctx, "list-jobs", "--no-legend", "--full")
	return parseJobs(out, "start"), err
}

// parseJobs returns the jobs of one type in the output of "systemctl list-jobs".
func parseJobs(list, jobType string) (jobs []job) {
	for line := range strings.Lines(list) {
		if f := strings.Fields(line); len(f) == 4 && f[2] == jobType {
			jobs = append(jobs, job{f[1], f[3] == "running"})
		}
	}
	return jobs
}

// startNetwork starts the parts of the network that are waiting for the check at boot, until ctx is done.
// It calls started whenever none is left.
func startNetwork(ctx context.Context, started func()) {
	for uptime.Sleep(ctx, 500*time.Millisecond) == nil {
		jobs, err := listJobs(ctx)
		if name := nextToStart(jobs); name != "" {
			_ = systemctl(ctx, "start", "--no-block", "--job-mode=ignore-dependencies", name) // the next pass tries again
		} else if err == nil && !slices.ContainsFunc(jobs, preparesSystem) {
			started()
		}
	}
}

// nextToStart returns a unit, or "". The network's units start one at a time and after the rest of the
// early boot, so that they find the system as they usually do.
func nextToStart(jobs []job) string {
	var patterns string
	if !slices.ContainsFunc(jobs, func(j job) bool { return matches("dbus*", j.unit) }) {
		patterns = busServices
	}
	if !slices.ContainsFunc(jobs, preparesSystem) {
		patterns += networkUnits
	}
	for pattern := range strings.FieldsSeq(patterns) {
		for _, j := range jobs {
			if !j.running && matches(pattern, j.unit) {
				return j.unit
			}
		}
	}
	return ""
}

// preparesSystem reports whether a job is at work, rather than waiting for the network or a device.
func preparesSystem(j job) bool {
	return j.running && !matches(bootUnit+" *-wait-online* systemd-time-wait-sync.service *.device", j.unit)
}
