package virt

import (
	"bytes"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"text/template"
)

//go:embed domain.xml
var domainXML string

// Domain is a virtual machine as an administrator has defined it.
type Domain struct {
	Name    string
	Disks   []Disk // vda, vdb, …
	UEFI    bool   // its variables are DIR/NAME.vars
	Network string // see AddNetwork; empty: none
	Devices string // more of them, as XML

	Guest  bool   // boots Linux, see init.sh; else it stays in its firmware, which costs little
	Ledger string // disks that the guest writes and checks all the time, as "vda,vdb"
	Mount  string // a disk with ext4 that it mounts at /mnt
}

// Disk is an image or a device that exists.
type Disk struct {
	Path     string
	Format   string // empty: raw
	Block    bool
	Uncached bool  // QEMU bypasses the page cache
	Ceph     *Ceph // if set, Path is POOL/IMAGE there
}

// NewDisk makes an empty image in the host's Dir.
func (h *Host) NewDisk(name, format string, size int64) Disk {
	h.t.Helper()
	d := Disk{Path: filepath.Join(h.Dir, name), Format: format}
	if out, err := h.Command(h.t.Context(), "qemu-img", "create", "-f", format, d.Path, fmt.Sprint(size)).CombinedOutput(); err != nil {
		h.t.Fatalf("qemu-img: %v: %s", err, out)
	}
	return d
}

// Define defines a domain, and does not start it.
func (h *Host) Define(d Domain) {
	h.t.Helper()
	if d.Guest {
		h.layGuest()
	}
	var xml bytes.Buffer
	h.must(template.Must(template.New("").Parse(domainXML)).Execute(&xml, struct {
		Domain
		Dir string
	}{d, h.Dir}))
	h.load("define", xml.String())
}

// DefineXML defines a domain from its XML, and does not start it.
func (h *Host) DefineXML(xml string) {
	h.t.Helper()
	h.load("define", xml)
}

// AddNetwork starts a network that leads nowhere.
func (h *Host) AddNetwork(name string) {
	h.t.Helper()
	if h.options.SharedLoopback {
		h.t.Fatal("a host with SharedLoopback cannot have virtual networks")
	}
	h.load("net-define", "<network><name>"+name+"</name><bridge stp='off'/></network>")
	h.Virsh("net-start", name)
}

func (h *Host) load(command, xml string) {
	h.t.Helper()
	path := filepath.Join(h.t.TempDir(), "load.xml")
	h.must(os.WriteFile(path, []byte(xml), 0o644))
	h.Virsh(command, path)
}

// Running returns the names of the domains that have a QEMU.
func (h *Host) Running() []string {
	h.t.Helper()
	return strings.FieldsFunc(h.Virsh("list", "--name"), func(r rune) bool { return r == '\n' })
}

// KillQEMU is a domain's power cut.
func (h *Host) KillQEMU(domain string) {
	h.t.Helper()
	text, err := os.ReadFile(h.Path("/run/libvirt/qemu/" + domain + ".pid"))
	h.must(err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	h.must(err)
	h.must(syscall.Kill(pid, syscall.SIGKILL))
}

// Console returns what a domain of Define has said on its serial port, in all its boots.
func (h *Host) Console(domain string) string {
	text, _ := os.ReadFile(h.Path("/var/log/libvirt/" + domain + ".console"))
	return string(text)
}
