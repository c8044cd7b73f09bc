package runner

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

// Proxmox has no more devices of these kinds.
const (
	maxVirtioDisks = 16
	maxCards       = 32
)

// translateServer sets home to the configuration that the copy of a server would have on Proxmox.
// That passes through the allowlist like any other. For a libvirt VM, home stays nil.
func (b *qmBuilder) translateServer() error {
	doc, err := libvirt.ParseTree(b.def.XML)
	if err != nil {
		return malformed()
	}
	server := doc.Root()
	disks, cards := server.FindElements("devices/disk"), server.FindElements("devices/interface")
	if !isServer(server) {
		b.lack("a Proxmox runner starts only Proxmox VMs and whole servers: add a libvirt runner for this VM")
		return nil
	}
	if len(disks) > maxVirtioDisks || len(cards) > maxCards {
		b.lack("the server has more than the %d disks or %d network cards that Proxmox allows: add a libvirt runner for it", maxVirtioDisks, maxCards)
		return nil
	}
	kib, err := strconv.ParseUint(text(server, "memory"), 10, 36)
	if err != nil {
		return malformed()
	}
	b.home = proxmox.Config{
		"name": b.def.Name, "arch": attr(server, "os/type", "arch"), "machine": "q35", "ostype": "l26", "cpu": cpuOf(server),
		"cores": text(server, "vcpu"), "memory": strconv.FormatUint(kib>>10, 10), "balloon": "0",
		"agent": "1", "serial0": "socket", "rng0": "/dev/urandom",
		"smbios1": "base64=1,family=" + base64.StdEncoding.EncodeToString([]byte(vm.ServerCopyFamily)) + ",uuid=" + text(server, "uuid"),
	}
	if attr(server, "os", "firmware") == "efi" {
		b.home["bios"] = "ovmf"
	}
	b.reports, b.args = b.observed.ReportsBoot, slices.Clone(serverArguments)
	var order []string // The definition lists the disks in their boot order.
	for i, disk := range disks {
		protected := slices.IndexFunc(b.def.Disks, func(d vm.Disk) bool { return d.Target == attr(disk, "target", "dev") && d.Name != vm.DefinitionDisk })
		if protected < 0 {
			return malformed()
		}
		key := "virtio" + strconv.Itoa(i)
		order, b.disks = append(order, key), append(b.disks, vm.Disk{Name: b.def.Disks[protected].Name, Target: key})
		b.home[key] = "none,discard=on"
		if serial := text(disk, "serial"); serial != "" {
			b.home[key] += ",serial=" + strings.ReplaceAll(serial, "+", "%2B")
		}
		for _, name := range []string{"logical_block_size", "physical_block_size"} {
			if size, _ := strconv.Atoi(attr(disk, "blockio", name)); size > 512 {
				b.args = append(b.args, "-set", fmt.Sprintf("device.%s.%s=%d", key, name, size))
			}
		}
	}
	b.home["boot"] = "order=" + strings.Join(order, ";")
	for i, card := range cards {
		b.home["net"+strconv.Itoa(i)] = "virtio=" + attr(card, "mac", "address") + ",bridge=" + attr(card, "source", "network")
	}
	return nil
}
