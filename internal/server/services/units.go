package services

import (
	"context"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// infrastructure names, without their types, the units that the system, the network and the storage need.
const infrastructure = `
	init systemd-* dbus dbus-broker polkit modprobe@* watchdog wd_keepalive redoubt-server-* redoubt-disk-*
	chrony chronyd ntp ntpd ntpsec
	networking network ifup@* NetworkManager* wicked* connman netplan-* wpa_supplicant* iwd ModemManager teamd@*
	dhcpcd* dhclient* ovs-vswitchd ovsdb-server openvswitch* frr bird bird6 dnsmasq unbound resolvconf nscd
	firewalld nftables iptables ip6tables netfilter-persistent ufw shorewall*
	wg-quick@* openvpn* strongswan* ipsec tailscaled zerotier-one tinc tinc@* nebula netbird
	iscsi iscsid iscsiuio iscsi-shutdown open-iscsi multipathd fcoe lldpad nvmf-* rbdmap nbd@* rpcbind rpc-statd rpc-gssd
	lvm2-* dm-event blk-availability mdmon@* mdmonitor stratisd zfs-zed`

// systemdApplications are the exceptions to infrastructure.
const systemdApplications = "systemd-nspawn@* systemd-vmspawn@* systemd-journal-remote"

// earlyTargets are reached when the system and the network have been set up.
const earlyTargets = "sysinit.target local-fs-pre.target local-fs.target network-pre.target network.target"

// isInfrastructure decides by a unit's name alone. A mount unit has the process of a FUSE file system.
func isInfrastructure(name string) bool {
	base := strings.TrimSuffix(name, filepath.Ext(name))
	return matches("*.mount *.swap", name) || matches(infrastructure, base) && !matches(systemdApplications, base)
}

// unit has the properties of a systemd unit.
type unit map[string]string

// units are the loaded units by their names.
type units map[string]unit

func listUnits(ctx context.Context) (units, error) {
	out, err := query(ctx, "show", "--property=Id,ActiveState,SubState,Job,SurviveFinalKillSignal,Type,RemainAfterExit,Transient,Accept,TasksCurrent,ExecStop,ExecStopPost,Before,Wants,Requires,BindsTo,PartOf,ConsistsOf,TriggeredBy",
		"*.service", "*.socket", "*.timer", "*.path", "*.scope", "*.mount")
	return parseUnits(out), err
}

func parseUnits(text string) units {
	all := units{}
	for block := range strings.SplitSeq(strings.TrimSpace(text), "\n\n") {
		u := unit{}
		for line := range strings.SplitSeq(block, "\n") {
			key, value, _ := strings.Cut(line, "=")
			u[key] = value
		}
		all[u["Id"]] = u
	}
	return all
}

// related returns the units that the properties name.
func (u unit) related(properties ...string) (names []string) {
	for _, p := range properties {
		for name := range strings.FieldsSeq(u[p]) {
			if plain, err := strconv.Unquote(name); err == nil { // systemctl quotes a name with a backslash
				name = plain
			}
			names = append(names, name)
		}
	}
	return names
}

func (u unit) active() bool { return u["ActiveState"] != "inactive" && u["ActiveState"] != "failed" }

// finished reports whether stopping the service would do nothing, apart from making Start run it again.
// One that stands for others, as Debian's postgresql.service does, carries their order.
func (u unit) finished() bool {
	tasks, _ := strconv.ParseInt(u["TasksCurrent"], 10, 64) // "[not set]" without a control group
	return u["SubState"] == "exited" && u["ExecStop"]+u["ExecStopPost"]+u["ConsistsOf"] == "" && tasks == 0
}

// kept returns the units that keep running: the daemon, what it wants, the infrastructure, and the units
// whose stop would stop any of those.
func (all units) kept(daemon string) map[string]bool {
	kept := map[string]bool{}
	var keep func(names ...string)
	keep = func(names ...string) {
		for _, name := range names {
			if !kept[name] {
				kept[name] = true
				keep(all[name].related("Requires", "BindsTo", "PartOf", "TriggeredBy")...)
			}
		}
	}
	keep(append(all[daemon].related("Wants"), daemon)...)
	for name, u := range all {
		if isInfrastructure(name) || slices.ContainsFunc(u.related("Before"), func(t string) bool { return matches(earlyTargets, t) }) {
			keep(name)
		}
	}
	return kept
}

// keptAtShutdown returns the units whose processes are left to systemd once the ordinary services have
// stopped. Of those that are still active, it lacks only the scopes that the shutdown does not stop.
func (all units) keptAtShutdown(daemon string) map[string]bool {
	kept := all.kept(daemon)
	for name, u := range all {
		if u["Job"] != "" || u["SurviveFinalKillSignal"] == "yes" || u.active() && filepath.Ext(name) != ".scope" {
			kept[name] = true
		}
	}
	return kept
}

// applications returns the units to stop, and those that must be active again afterwards.
func (all units) applications(kept map[string]bool) (stop, restart []string) {
	for name, u := range all {
		if kept[name] || !u.active() {
			continue
		}
		if !u.finished() {
			stop = append(stop, name)
		}
		if all.restartable(u) {
			restart = append(restart, name)
		}
	}
	slices.Sort(stop)
	slices.Sort(restart)
	return stop, restart
}

func (all units) restartable(u unit) bool {
	isJob := u["Type"] == "oneshot" && u["RemainAfterExit"] != "yes"
	servesOneConnection := slices.ContainsFunc(u.related("TriggeredBy"), func(socket string) bool { return all[socket]["Accept"] == "yes" })
	temporary := u["Transient"] == "yes" || isJob || servesOneConnection
	return !temporary && u["ActiveState"] != "deactivating"
}
