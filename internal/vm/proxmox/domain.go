package proxmox

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"net"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// statusLimit is how long QEMU has to report its state. Another client may be using its socket.
const statusLimit = time.Second

// lastRun is what was last seen of a VM's QEMU.
type lastRun struct {
	id        uuid.UUID
	run       int32
	status    string // as query-status returns it
	agent     bool
	destroyed bool // by Destroy
}

// pid returns the number in a VM's PID file, or 0.
func (c *Conn) pid(vmid string) int {
	text, _ := os.ReadFile(c.root + runDir + vmid + ".pid")
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return pid
}

// Process returns Domain.Run and the command line of a VM's QEMU, or -1 and nil if the VM is off.
func (c *Conn) Process(vmid string) (run int32, args []string) {
	// Each failure leads to an empty command line. The file outlives a QEMU that was killed.
	pid, pidFile := c.pid(vmid), runDir+vmid+".pid"
	stat, _ := os.ReadFile(fmt.Sprintf("%s/proc/%d/stat", c.root, pid))
	line, _ := os.ReadFile(fmt.Sprintf("%s/proc/%d/cmdline", c.root, pid))
	args = strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	const startTime = 19 // counted from the field after the name
	if len(fields) <= startTime || !slices.ContainsFunc(args, func(arg string) bool { return strings.HasSuffix(arg, pidFile) }) {
		return -1, nil
	}
	return max(1, int32(crc32.ChecksumIEEE(fmt.Append(nil, pid, " ", fields[startTime]))>>1)), args
}

// Inspect returns a VM.
func (c *Conn) Inspect(ctx context.Context, vmid string) (*libvirt.Domain, error) {
	conf, err := c.Config(vmid)
	if err != nil {
		return nil, err
	}
	return c.inspect(ctx, vmid, conf), nil
}

// OtherNodeError is the name of the node that has a VM. It wraps redoubt.ErrNotFound.
type OtherNodeError string

func (e OtherNodeError) Error() string { return "the VM is on node " + string(e) }
func (e OtherNodeError) Unwrap() error { return redoubt.ErrNotFound }

// Find is Inspect by Identity. It does not report a VM as off while the node has no quorum, because
// the HA manager may have started it elsewhere, on the same disks.
func (c *Conn) Find(ctx context.Context, id uuid.UUID) (*libvirt.Domain, error) {
	vmid, conf, otherNode, err := c.locate(id)
	switch {
	case err != nil:
		return nil, err
	case conf == nil:
		return nil, &redoubt.Error{Op: "inspect VM", Object: id.String(), Err: redoubt.ErrNotFound}
	case otherNode != "":
		c.forgetRun(vmid)
		return nil, &redoubt.Error{Op: "inspect VM", Object: vmid, Err: OtherNodeError(otherNode)}
	}
	d := c.inspect(ctx, vmid, conf)
	if d.State == libvirt.Off {
		if err := c.checkQuorum(vmid); err != nil {
			return nil, err
		}
	}
	return d, nil
}

// InspectAll returns the VMs of this node, by VMID.
func (c *Conn) InspectAll(ctx context.Context) (out []*libvirt.Domain, _ error) {
	err := c.eachLocal(func(vmid string, conf Config) { out = append(out, c.inspect(ctx, vmid, conf)) })
	slices.SortFunc(out, func(a, b *libvirt.Domain) int { return byNumber(a.Name, b.Name) })
	return out, err
}

// Runs returns Domain.Run for each VM of this node, by Identity. It does not connect to QEMU.
func (c *Conn) Runs(context.Context) (map[uuid.UUID]int32, error) {
	runs := map[uuid.UUID]int32{}
	return runs, c.eachLocal(func(vmid string, conf Config) { runs[conf.identity(vmid)], _ = c.Process(vmid) })
}

// State returns what a VM does.
func (c *Conn) State(ctx context.Context, vmid string) (libvirt.State, error) {
	d, err := c.Inspect(ctx, vmid)
	if err != nil {
		return "", err
	}
	return d.State, nil
}

func (c *Conn) inspect(ctx context.Context, vmid string, conf Config) *libvirt.Domain {
	last, running := c.observe(ctx, vmid, conf)
	d := &libvirt.Domain{Kind: vm.Proxmox, Name: vmid, State: libvirt.Off, Run: -1, Persistent: true, Migrating: conf["lock"] == "migrate",
		XML: conf.portable().String(), Config: describe(vmid, conf, running && last.agent)}
	d.Live = d.Config
	if !running {
		d.Saved = conf["lock"] == "suspended" || conf["vmstate"] != ""
		d.Destroyed = last.destroyed
		d.ShutDown = last.run > 0 && !last.destroyed && !d.Saved // Proxmox does not record why QEMU has ended
		return d
	}
	d.Run, d.State = last.run, libvirt.Paused
	switch last.status {
	case "running":
		d.State = libvirt.Running
	case "io-error":
		d.State = libvirt.Stalled
	case "suspended":
		d.Asleep = true
	case "guest-panicked":
		d.Panicked = true
	case "inmigrate", "prelaunch":
		d.Starting = true
	}
	return d
}

// observe asks QEMU for its state. If QEMU does not answer or has ended, it returns what was last seen.
func (c *Conn) observe(ctx context.Context, vmid string, conf Config) (_ lastRun, running bool) {
	var status struct{ Status string }
	var devices []struct {
		Label string
		Open  bool `json:"frontend-open"`
	}
	run, _ := c.Process(vmid)
	answered := false
	if run > 0 {
		ctx, cancel := context.WithTimeout(ctx, statusLimit)
		defer cancel()
		answered = nil == c.Monitor(ctx, vmid, func(m *Monitor) error {
			if err := m.QMP("query-status", nil, &status); err != nil || !conf.hasAgent() {
				return err
			}
			return m.QMP("query-chardev", nil, &devices)
		})
		if now, _ := c.Process(vmid); now != run {
			run, answered = now, false
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	last, id := c.last[vmid], conf.identity(vmid)
	if run > 0 && last.run != run {
		last = lastRun{id: id, run: run, status: "running"}
	} else if last.id != id && run < 0 { // the VMID belongs to another VM now
		last = lastRun{}
	}
	if answered {
		last.status, last.agent = status.Status, false
		for _, d := range devices {
			last.agent = last.agent || d.Label == "qga0" && d.Open
		}
	}
	c.last[vmid] = last
	return last, run > 0
}

func (c *Conn) forgetRun(vmid string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.last, vmid)
}

func (c Config) hasAgent() bool { return isTrue(c.property("agent", "", "enabled")) }

func (c Config) hasGenerationID() bool { return c["vmgenid"] != "" && c["vmgenid"] != "0" }

var numbered = regexp.MustCompile(`^([a-z]+)\d+$`)

// describe translates the parts of a configuration on which Redoubt decides.
func describe(vmid string, conf Config, agentConnected bool) *libvirtxml.Domain {
	devices := &libvirtxml.DomainDeviceList{}
	d := &libvirtxml.Domain{Name: vmid, UUID: conf.identity(vmid).String(), Title: conf["name"], OnPoweroff: "destroy", OnReboot: "restart",
		OS: &libvirtxml.DomainOS{}, Devices: devices}
	if conf.hasGenerationID() {
		d.GenID = &libvirtxml.DomainGenID{Value: conf["vmgenid"]}
	}
	keys := slices.SortedFunc(maps.Keys(conf), byNumber)
	for _, kind := range []string{"ide", "sata", "scsi", "virtio", "efidisk", "net"} {
		for _, key := range keys {
			switch m := numbered.FindStringSubmatch(key); {
			case m == nil || m[1] != kind:
			case kind == "net":
				devices.Interfaces = append(devices.Interfaces, conf.card(key))
			case kind != "efidisk" || conf["bios"] == "ovmf": // QEMU does not get the EFI disk otherwise
				devices.Disks = append(devices.Disks, conf.disk(key, kind))
			}
		}
	}
	if vga := conf.property("vga", "", "type"); vga != "none" && !strings.HasPrefix(vga, "serial") {
		devices.Videos = []libvirtxml.DomainVideo{{}}
	}
	if conf.hasAgent() {
		port := &libvirtxml.DomainChannelTargetVirtIO{Name: libvirt.AgentChannel, State: "disconnected"}
		if agentConnected {
			port.State = "connected"
		}
		devices.Channels = []libvirtxml.DomainChannel{{Target: &libvirtxml.DomainChannelTarget{VirtIO: port}}}
	}
	if conf[vm.ProxmoxTPM] != "" {
		devices.TPMs = []libvirtxml.DomainTPM{{}}
	}
	return d
}

func (c Config) card(key string) libvirtxml.DomainInterface {
	card := libvirtxml.DomainInterface{MAC: &libvirtxml.DomainInterfaceMAC{}}
	if bridge := c.property(key, "bridge"); bridge != "" { // otherwise the card uses QEMU's NAT
		card.Source = &libvirtxml.DomainInterfaceSource{Bridge: &libvirtxml.DomainInterfaceSourceBridge{Bridge: bridge}}
	}
	for _, p := range ParseProperties(c[key]) { // the key of the address is the card's model, or macaddr
		if mac, err := net.ParseMAC(p.Value); err == nil && strings.Contains(p.Value, ":") {
			card.MAC.Address = mac.String()
		}
	}
	return card
}

func (c Config) disk(key, bus string) libvirtxml.DomainDisk {
	file := c.property(key, "", "file", "volume")
	format := "raw"
	for _, other := range []string{"qcow2", "vmdk"} {
		if strings.HasSuffix(file, "."+other) && !strings.HasPrefix(file, "/") { // Proxmox takes only a volume's format from its name
			format = other
		}
	}
	format = cmp.Or(c.property(key, "format"), format)
	k := libvirtxml.DomainDisk{Device: "disk", Source: source(file), Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: format},
		Target: &libvirtxml.DomainDiskTarget{Dev: key, Bus: bus}}
	if c.property(key, "media") == "cdrom" {
		k.Device = "cdrom"
	} else if isTrue(c.property(key, "scsiblock")) {
		k.Device = "lun"
	}
	if k.Device == "cdrom" || isTrue(c.property(key, "ro")) {
		k.ReadOnly = &libvirtxml.DomainDiskReadOnly{}
	}
	if bus == "efidisk" && format == "raw" && k.Source != nil {
		k.Source.Slices = &libvirtxml.DomainDiskSlices{Slices: []libvirtxml.DomainDiskSlice{{Type: "storage", Size: c.efiSize()}}}
	}
	return k
}

// efiSize returns the size of the firmware's variable store. The volume that holds it may be larger.
func (c Config) efiSize() uint {
	switch {
	case c["arch"] == "aarch64", c["arch"] == "" && runtime.GOARCH == "arm64":
		return 64 << 20
	case c.property("efidisk0", "efitype") == "4m":
		return 528 << 10
	}
	return 128 << 10
}

func source(file string) *libvirtxml.DomainDiskSource {
	storage, volume, isVolume := strings.Cut(file, ":")
	switch {
	case file == "cdrom": // the node's own drive
		return source("/dev/cdrom")
	case strings.HasPrefix(file, "/dev/"):
		return &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: file}}
	case strings.HasPrefix(file, "/"):
		return &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: file}}
	case isVolume:
		return &libvirtxml.DomainDiskSource{Volume: &libvirtxml.DomainDiskSourceVolume{Pool: storage, Volume: volume}}
	}
	return nil
}
