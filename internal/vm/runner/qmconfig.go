package runner

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

const (
	efiDrive = "efidisk0"
	tpmDrive = vm.ProxmoxTPM
)

// qmBuilder makes the Proxmox configuration for an order out of a definition. Like builder, it
// does not look at the host, and notes what the host must have.
type qmBuilder struct {
	Order
	def        *vm.Definition
	dir, alive string // of the machine at this host; see proxmoxBackend.crashed

	Fit
	home     proxmox.Config
	observed *vm.Observed
	disks    []vm.Disk // the protected ones, with drives as their targets
	reports  bool      // the guest sends boot reports

	homeMachine, homeCPU string // as the keys of a mapping name them

	config  map[string]properties
	volumes map[string]volume // by drive, without sizes
	args    []string          // for QEMU
	needs   []need
}

var (
	isDrive    = anchored(`(ide|sata|scsi|virtio|efidisk|tpmstate|unused)\d+`).MatchString
	bridgeForm = anchored(`[\w.-]{1,32}`)
	notInName  = regexp.MustCompile(`[^A-Za-z0-9]+`)
	dnsName    = anchored(`[A-Za-z0-9]+((-+|\.)[A-Za-z0-9]+)*`)
)

// build leaves the configuration empty if the definition is of a kind that Proxmox cannot start.
func (b *qmBuilder) build() (err error) {
	if err := b.def.Kind.Check(); err != nil {
		return &redoubt.Error{Op: "read the VM's definition", Err: err, Hint: "upgrade the runner"}
	}
	b.observed, b.config, b.volumes = cmp.Or(b.def.Observed, &vm.Observed{}), map[string]properties{}, map[string]volume{}
	if b.def.Kind == vm.Proxmox {
		b.disks = b.def.Disks
		if b.home, err = proxmox.ParseConfig(b.def.Config); err != nil {
			return &redoubt.Error{Op: "read the VM's definition", Err: err, Hint: "choose another recovery point, or add --no-machine to open only the disks"}
		}
	} else if err := b.translateServer(); err != nil || b.home == nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(b.home)) {
		switch p := b.filterSetting(key, b.home[key]); {
		case p == nil:
		case isDrive(key):
			b.drive(key, p)
		case strings.HasPrefix(key, "net"):
			b.card(key, p)
		case key == "rng0":
			p[""], b.config[key] = "/dev/urandom", p
		case len(p) > 0:
			b.config[key] = p
		}
	}
	b.setIdentity()
	b.platform()
	b.applyLimits()
	b.boot()
	connected := map[[3]string]bool{}
	for _, key := range b.cards() {
		if p := b.config[key]; b.isSpareMember(connected, b.observed, p["macaddr"], p["tag"], p["bridge"]) {
			p["link_down"] = "1"
		}
	}
	b.noteMissingState(b.observed)
	for _, line := range b.observed.Differences {
		b.leaveOut("%s", line)
	}
	b.checkProof(Proof(b.Mapping["ready"]), b.defaultProof(), b.hasDevice)
	return b.addArguments()
}

func (b *qmBuilder) get(key string) string { return b.config[key][""] }

// set replaces the first property of a key.
func (b *qmBuilder) set(key, value string) {
	if b.config[key] == nil {
		b.config[key] = properties{}
	}
	b.config[key][""] = value
}

func (b *qmBuilder) cpus() int {
	sockets, _ := strconv.Atoi(b.get("sockets")) // the allowlist admits only numbers
	cores, _ := strconv.Atoi(b.get("cores"))
	return max(1, sockets) * max(1, cores)
}

// memory returns bytes.
func (b *qmBuilder) memory() int64 { return memoryOf(b.config["memory"]) }

func memoryOf(p properties) int64 {
	mib, _ := strconv.ParseInt(p[""], 10, 64)
	return cmp.Or(mib, 512) << 20
}

func (b *qmBuilder) cards() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.config)), func(key string) bool { return !strings.HasPrefix(key, "net") })
}

// hasDevice takes libvirt's name for a kind of device.
func (b *qmBuilder) hasDevice(kind string) bool {
	return map[string]bool{"channel": b.get("agent") == "1", "interface": len(b.cards()) > 0, "serial": b.get("serial0") != ""}[kind]
}

func (b *qmBuilder) defaultProof() Proof { return bestProof(b.def, b.reports, b.hasDevice("channel")) }

// setIdentity sets the name and the IDs. A test's copy differs from the original in all of them.
func (b *qmBuilder) setIdentity() {
	name := cmp.Or(b.home["name"], b.Group)
	if b.Test != "" {
		name += "-" + b.Test
	}
	if !dnsName.MatchString(name) || len(name) > 200 {
		name = cmp.Or(strings.Trim(fmt.Sprintf("%.200s", notInName.ReplaceAllString(name, "-")), "-"), "copy")
	}
	b.set("name", name)
	b.set("tags", "redoubt")
	b.set("onboot", "0")
	b.set("vmgenid", "0")
	if cmp.Or(b.home["vmgenid"], "0") != "0" {
		b.set("vmgenid", "1") // asks for a new ID
	}
	if smbios := b.config["smbios1"]; smbios != nil && b.Test != "" {
		smbios["uuid"] = uuid.NewSHA1(uuid.NameSpaceURL, []byte("redoubt:test:"+b.ID)).String()
	}
	if hotplug := b.home["hotplug"]; hotplugForm.MatchString(hotplug) {
		b.set("hotplug", hotplug) // it changes the guest's hardware, and is a list instead of properties
	}
}

var (
	hotplugForm = anchored(`[01]|((network|disk|usb|cpu|memory|cloudinit)(,|$)){1,6}`)
	machineForm = anchored(`(?:pc|q35|pc-(?:i440fx|q35)-(\d+)\.\d+)(?:\+pve\d+)?`)
	modelForm   = anchored(`\w[\w.-]*`)
)

// platform maps the machine type and the CPU.
func (b *qmBuilder) platform() {
	if arch := cmp.Or(b.home["arch"], "x86_64"); arch != "x86_64" {
		b.lack("a Proxmox runner starts only x86_64 VMs, and this one is for %.16s", arch)
	}
	b.homeMachine, b.homeCPU = cmp.Or(b.get("machine"), "pc"), cmp.Or(b.get("cpu"), "kvm64")
	machine := cmp.Or(b.Mapping.of("machine", b.homeMachine), b.homeMachine)
	// Before version 10.0, Proxmox does not ask a storage for the options that make QEMU reconnect.
	if match := machineForm.FindStringSubmatch(machine); match == nil || len(match[1]) == 1 {
		newest := "pc"
		if strings.Contains(machine, "q35") {
			newest = "q35"
		}
		b.lack("a Proxmox runner needs a machine type of version 10.0 or later, not %s: choose one with %s", machine, mapCommand("machine."+b.homeMachine, newest))
	}
	b.set("machine", machine)
	// qm adds this for VMs from before it recorded "meta", so that their network cards keep their names. The copy gets a new "meta".
	if b.def.Kind == vm.Proxmox && b.home["meta"] == "" && b.homeMachine == "q35" && b.get("ostype") == "l26" {
		b.args = append(b.args, "-global", "ICH9-LPC.acpi-pci-hotplug-with-bridge-support=off")
	}
	if typ := b.Mapping["type"]; typ != "" {
		b.set("kvm", map[string]string{"kvm": "1", "qemu": "0"}[typ])
	}
	model := cmp.Or(b.Mapping.of("cpu", b.homeCPU), b.get("cpu"))
	model = cmp.Or(map[string]string{"host-model": "host", "host-passthrough": "host", "maximum": "max"}[model], model)
	switch {
	case model == "":
	case model == "host" && b.get("kvm") == "0":
		b.set("cpu", "max")
	case !modelForm.MatchString(model):
		b.lack("%s is not a CPU model: choose one with %s", model, mapCommand("cpu."+b.homeCPU, "host"))
	default:
		b.set("cpu", model)
	}
}

// applyLimits applies the mapping's limits, and removes the settings that were made for the larger machine.
func (b *qmBuilder) applyLimits() {
	if limit, err := config.ParseSize(b.Mapping["memory"]); err == nil && limit > 0 && b.memory() > int64(limit) {
		b.leaveOut("memory: %d MiB become %d MiB", b.memory()>>20, int64(limit)>>20)
		b.set("memory", strconv.FormatInt(int64(limit)>>20, 10))
		delete(b.config, "hotplug")
		if b.get("balloon") != "0" {
			delete(b.config, "balloon")
		}
	}
	if limit, err := strconv.Atoi(b.Mapping["cpus"]); err == nil && b.cpus() > limit {
		b.leaveOut("cores: %d CPUs become %d", b.cpus(), limit)
		b.set("cores", strconv.Itoa(limit))
		delete(b.config, "sockets")
		delete(b.config, "vcpus")
	}
}

// drive connects a drive to its export, or to a file on this host.
func (b *qmBuilder) drive(key string, p properties) {
	protected := slices.IndexFunc(b.disks, func(d vm.Disk) bool { return d.Target == key && d.Name != vm.DefinitionDisk })
	switch {
	case key == tpmDrive:
		b.volumes[key] = volume{File: filepath.Join(b.dir, tpmFile)}
	case protected >= 0:
		export, ok := b.Exports[b.disks[protected].Name]
		if !ok && b.Exports != nil {
			b.lack("the recovery point does not contain disk %s: choose another recovery point", key)
		}
		b.volumes[key] = volume{Export: export}
		if key != efiDrive {
			p["werror"], p["rerror"] = "stop", "stop"
			if b.Test != "" {
				p["backup"] = "0"
			}
		}
	case key == efiDrive:
		b.leaveOut("%s: the UEFI variables are not protected, so the VM gets new ones, without Secure Boot", key)
		return
	case p["media"] != "cdrom" && p["ro"] != "1":
		b.leaveOut("%s: left out, because the disk is not protected", key)
		return
	case !b.medium(key, p):
		return
	}
	b.config[key] = p
}

// medium connects a read-only drive to the file that the mapping names, else to the copy that came
// with the definition. It reports whether the VM keeps the drive.
func (b *qmBuilder) medium(key string, p properties) (keep bool) {
	var m vm.Medium
	i := b.def.MediumIndex(key)
	if i >= 0 {
		m = b.def.Media[i]
	}
	p["cache"] = "writeback" // direct I/O does not work on every file system
	switch here, mapped := b.Mapping.path(m.Path); {
	case m.Path != "" && mapped:
		b.volumes[key] = volume{File: here}
		b.needs = append(b.needs, need{"file", here, "path." + m.Path})
		b.leaveOut("%s: '%s' becomes '%s'", key, m.Path, here)
		return true
	case m.Size > 0:
		b.volumes[key] = volume{File: filepath.Join(b.dir, mediumFile(i))}
		return true
	case m.Path != "":
		b.leaveOut("%s: %s was not copied: %s; if the runners have a copy of that file, run %s", key, m.Path, m.Problem, mapCommand("path."+m.Path, "PATH"))
	case i >= 0 || p["media"] != "cdrom":
		b.leaveOut("%s: the medium was not copied: %s", key, cmp.Or(m.Problem, "the disk is not protected"))
	}
	p[""] = "none"
	delete(p, "cache")
	return p["media"] == "cdrom"
}

// card connects a network card to the test's bridge, or to the mapped bridge and VLAN.
func (b *qmBuilder) card(key string, p properties) {
	home := cmp.Or(p["bridge"], "user") // without a bridge, QEMU would connect the guest to all that the runner can reach
	to := b.Mapping.of("network", home)
	if p["firewall"] == "1" && b.Network == "" {
		b.leaveOut("%s: the firewall is off, because its rules are not copied", key)
	}
	delete(p, "firewall")
	switch bridge := cmp.Or(strings.TrimPrefix(to, "bridge:"), p["bridge"]); {
	case to == "none":
		b.leaveOut("%s: left out, because network %s is mapped to none", key, home)
		return
	case p[""] == "":
		b.leaveOut("%s: left out, because its model is unknown", key)
		return
	case b.Network != "":
		p["bridge"] = bridgeOf(b.Network)
		maps.DeleteFunc(p, func(name, _ string) bool { return name == "tag" || name == "trunks" || name == "mtu" })
	case !bridgeForm.MatchString(bridge):
		b.lack("network card %s needs a bridge on the runner: choose one with %s", key, mapCommand("network."+home, "bridge:NAME"))
		return
	default:
		p["bridge"] = bridge
		b.needs = append(b.needs, need{"bridge", bridge, "network." + home})
		if tag := b.Mapping.of("vlan", cmp.Or(p["tag"], home)); tag == "none" {
			delete(p, "tag")
		} else if tag != "" {
			p["tag"] = tag
		}
	}
	b.config[key] = p
}

// boot gives UEFI a place for its variables, and removes the missing devices from the boot order.
func (b *qmBuilder) boot() {
	if b.get("bios") == "ovmf" && b.config[efiDrive] == nil {
		b.config[efiDrive], b.volumes[efiDrive] = properties{"efitype": "4m"}, volume{File: filepath.Join(b.dir, nvramFile)}
	}
	order := strings.Split(cmp.Or(b.config["boot"]["order"], b.get("bootdisk")), ";")
	isFixed := func(key string) bool { return b.config[key]["media"] != "cdrom" && !strings.HasPrefix(key, "net") }
	if i := slices.IndexFunc(order, isFixed); i >= 0 && order[i] != "" && b.config[order[i]] == nil {
		b.risk("the VM boots from %s, which the runner does not have: protect that disk, or change the boot order on the protected host", order[i])
	}
	if boot := b.config["boot"]; boot["order"] != "" {
		boot["order"] = strings.Join(slices.DeleteFunc(order, func(key string) bool { return b.config[key] == nil }), ";")
		if boot["order"] == "" {
			delete(b.config, "boot")
		}
	}
}

// addArguments adds what qm has no setting for. None of their text comes from the definition.
func (b *qmBuilder) addArguments() error {
	escape := strings.NewReplacer(",", ",,").Replace
	b.args = append(b.args, "-chardev", "socket,id=redoubt-"+b.ID+",server=on,wait=off,path="+escape(b.alive))
	if b.reports { // The fourth port has vm.BootReportIOBase and vm.BootReportIRQ.
		b.args = append(b.args, "-chardev", "file,id=redoubt-report,path="+escape(filepath.Join(b.dir, reportFile)), "-device", "isa-serial,chardev=redoubt-report,index=3")
	}
	if kind, _ := Proof(b.Mapping["ready"]).split(); kind == "serial" && b.hasDevice("serial") {
		b.args = append(b.args, "-set", "chardev.serial0.logfile="+filepath.Join(b.dir, serialFile))
	}
	rules, err := readdress.Parse(b.Mapping.AddressRules(b.Test != ""))
	if err != nil {
		return err
	}
	for _, s := range rules.OEMStrings() {
		b.args = append(b.args, "-smbios", "type=11,value="+escape(s))
	}
	return nil
}

// createArguments returns the arguments of qm that create the VM under an ID.
func (b *qmBuilder) createArguments(vmid string) []string {
	out := []string{"create", vmid}
	for _, key := range slices.Sorted(maps.Keys(b.config)) {
		if _, ok := b.volumes[key]; ok {
			b.set(key, storageName+":"+volumeName(vmid, b.ID, key))
		}
		out = append(out, "--"+key, b.config[key].String())
	}
	var words []string
	for _, arg := range b.args {
		words = append(words, shell.Word(arg))
	}
	return append(out, "--args", strings.Join(words, " "))
}
