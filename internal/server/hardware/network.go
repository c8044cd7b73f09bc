package hardware

import (
	"cmp"
	"net"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/server"
)

const netDir = "/sys/class/net/"

// nics returns the wired Ethernet interfaces with their permanent MAC addresses.
func (s System) nics() (nics []server.NIC) {
	permanent := s.permanentMACs()
	for _, dir := range s.Glob(netDir + "*") {
		wired := s.Has(dir+"/device") && s.Text(dir+"/type") == "1" && !s.Has(dir+"/phy80211")
		// These are a virtual function of one of this host's cards, and one that accelerates a Hyper-V interface.
		secondary := s.Has(dir+"/device/physfn") || s.Has(dir+"/master/device")
		if name := filepath.Base(dir); wired && !secondary {
			nic := server.NIC{Name: name, MAC: cmp.Or(permanent[name], s.Text(dir+"/bonding_slave/perm_hwaddr"), s.Text(dir+"/address"))}
			if s.Text(dir+"/master/bonding/mode") == "802.3ad 4" {
				nic.Bond = s.resolve(dir + "/master").Name()
			}
			nics = append(nics, nic)
		}
	}
	return nics
}

// permanentMACs asks the kernel, because sysfs shows only the addresses that are in use.
func (s System) permanentMACs() map[string]string {
	if s.Root != "" {
		return nil
	}
	// After an error the lists are empty, and the caller uses sysfs.
	dump, _ := syscall.NetlinkRIB(unix.RTM_GETLINK, unix.AF_UNSPEC)
	messages, _ := syscall.ParseNetlinkMessage(dump)
	macs := map[string]string{}
	for _, m := range messages {
		attributes, _ := syscall.ParseNetlinkRouteAttr(&m)
		values := map[uint16][]byte{}
		for _, a := range attributes {
			values[a.Attr.Type] = a.Value
		}
		macs[unix.ByteSliceToString(values[unix.IFLA_IFNAME])] = net.HardwareAddr(values[unix.IFLA_PERM_ADDRESS]).String()
	}
	return macs
}
