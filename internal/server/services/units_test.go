package services

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"
)

func TestWhichUnitsAreApplications(t *testing.T) {
	all := parseUnits(strings.NewReplacer("\n\t\t", "\n\nId=", "; ", "\n").Replace(`
		redoubtd.service; Wants=tunnel.service network-online.target
		tunnel.service; Requires="key\\x2dagent.service"; Wants=db.service
		key\x2dagent.service; TriggeredBy=keys.socket
		keys.socket
		srv.mount; Requires=san.service
		san.service
		iscsid.service
		firewall.service; Before=shutdown.target network-pre.target
		db.service; SubState=exited; ConsistsOf=db@main.service
		systemd-nspawn@web.service
		nfs-server.service; SubState=exited; ExecStop={ path=/usr/sbin/rpc.nfsd }
		rc-local.service; SubState=exited; TasksCurrent=2
		setup.service; SubState=exited; TasksCurrent=[not set]
		backup.service; Type=oneshot; RemainAfterExit=no
		ftp.socket; Accept=yes
		ftp@1.service; TriggeredBy=ftp.socket
		session-1.scope; Transient=yes
		off.service; ActiveState=inactive`))
	stop, restart := all.applications(all.kept("redoubtd.service"))
	short := func(names []string) string { return strings.ReplaceAll(strings.Join(names, " "), ".service", "") }
	if got := short(stop); got != "backup db ftp.socket ftp@1 nfs-server rc-local session-1.scope systemd-nspawn@web" {
		t.Error("stops", got)
	}
	if got := short(restart); got != "db ftp.socket nfs-server rc-local setup systemd-nspawn@web" {
		t.Error("restarts", got)
	}
}

func TestWhatAShutdownLeavesToSystemd(t *testing.T) {
	kept := parseUnits(strings.NewReplacer("\n\t\t", "\n\nId=", "; ", "\n").Replace(`
		docker-1.scope; ActiveState=active
		containerd.service; ActiveState=inactive
		machine-vm.scope; ActiveState=active; Job=71
		backup-at-shutdown.service; ActiveState=inactive; Job=72
		survivor.scope; ActiveState=active; SurviveFinalKillSignal=yes
		debug-shell.service; ActiveState=active`)).keptAtShutdown("redoubtd.service")
	got := strings.Join(slices.Sorted(maps.Keys(kept)), " ")
	if strings.TrimSpace(got) != "backup-at-shutdown.service debug-shell.service machine-vm.scope redoubtd.service survivor.scope" {
		t.Error("keeps", got)
	}
}

func TestContainersGetAsMuchTimeAsSystemdGives(t *testing.T) {
	for text, want := range map[string]time.Duration{"1min 30s\n": 90 * time.Second, "2s 500ms\n": 2500 * time.Millisecond, "infinity\n": applicationsTimeout} {
		if got := parseTimeout(text); got != want {
			t.Errorf("%q gives %s", text, got)
		}
	}
}

func TestNestedProcessesBelongToTheOuterUnit(t *testing.T) {
	for path, want := range map[string]string{
		"/": "",
		"/system.slice/system-ifup.slice/ifup@eth0.service": "ifup@eth0.service",
		"/user.slice/user@0.service/app.slice/dbus.service": "user@0.service",
		"/lxc.payload.web/init.scope":                       "lxc.payload.web",
	} {
		if got := unitOf([]procfs.Cgroup{{HierarchyID: 3, Controllers: []string{"cpu"}, Path: "/other"}, {Path: path}}); got != want {
			t.Errorf("%s is in %q", path, got)
		}
	}
}

func TestTheShutdownWaitsOnlyForRunningJobs(t *testing.T) {
	const common = `412 poweroff.target start waiting
415 shutdown.target start waiting
430 redoubt-server-shutdown.service stop running
431 redoubtd.service stop waiting
433 NetworkManager.service stop waiting
440 mnt-nfs.mount stop running
`
	for list, want := range map[string][2]bool{
		common: {true, false},
		common + "450 postgresql@15-main.service stop running\n": {true, true},
		common + "451 session-4.scope stop running\n":            {true, true},
		"430 redoubt-server-shutdown.service stop running\n":     {false, false},
	} {
		if shuttingDown, busy := readJobs(list); [2]bool{shuttingDown, busy} != want {
			t.Errorf("%sgives %t and %t", list, shuttingDown, busy)
		}
	}
}
