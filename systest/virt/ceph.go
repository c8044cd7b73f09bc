package virt

import (
	"bufio"
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt/demo/site"
)

//go:embed ceph.sh
var cephScript string

// Ceph is a Ceph cluster on a loopback address of its own. It requires authentication.
type Ceph struct {
	ID         string // of the cluster, and of the libvirt secret that holds its key
	Addr, Port string // of the monitor

	t   testing.TB
	dir string
}

// NewCeph starts a cluster that ends with the test, and gives its key to the hosts, which must
// have SharedLoopback.
func NewCeph(t testing.TB, hosts ...*Host) *Ceph {
	t.Helper()
	Require(t, "ceph-mon", "ceph-osd")
	id, err := os.ReadFile("/proc/sys/kernel/random/uuid")
	must(t, err)
	c := &Ceph{ID: strings.TrimSpace(string(id)), Addr: site.NewLoopback(), Port: "3300", t: t, dir: t.TempDir()}
	cmd := exec.Command("sh", "-c", cephScript, "ceph", c.dir, c.ID, c.Addr, c.Port)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { in.Close(); _ = cmd.Wait() })
	key, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		log, _ := os.ReadFile(filepath.Join(c.dir, "log"))
		t.Fatalf("Ceph did not start:\n%s", log)
	}
	for _, h := range hosts {
		h.load("secret-define", "<secret><uuid>"+c.ID+"</uuid><usage type='ceph'><name>"+c.ID+"</name></usage></secret>")
		h.Virsh("secret-set-value", c.ID, strings.TrimSpace(key))
	}
	return c
}

// NewDisk makes an empty RBD image.
func (c *Ceph) NewDisk(name string, size int64) Disk {
	c.t.Helper()
	d := Disk{Path: "rbd/" + name, Format: "raw", Ceph: c}
	run(c.t, exec.CommandContext(c.t.Context(), "qemu-img", "create", "-f", "raw", d.Source(), fmt.Sprint(size)))
	return d
}

// BytesRead returns how much the cluster's clients have read from it.
func (c *Ceph) BytesRead() int64 {
	c.t.Helper()
	var counters struct {
		OSD struct {
			Sent int64 `json:"op_out_bytes"`
		}
	}
	cmd := exec.CommandContext(c.t.Context(), "ceph", "--conf", "ceph.conf", "--admin-daemon", "osd.sock", "perf", "dump")
	cmd.Dir = c.dir // the whole path may be too long for a socket
	must(c.t, json.Unmarshal([]byte(run(c.t, cmd)), &counters))
	return counters.OSD.Sent
}

// Source returns the name under which qemu-img and qemu-io open the disk.
func (d Disk) Source() string {
	if d.Ceph == nil {
		return d.Path
	}
	return "rbd:" + d.Path + ":conf=" + filepath.Join(d.Ceph.dir, "ceph.conf")
}
