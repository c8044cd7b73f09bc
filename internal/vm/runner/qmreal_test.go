package runner

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// A realRunner is a runner on this Proxmox node. It gets def from its site, and an empty image for each disk.
type realRunner struct {
	*Runner
	t     *testing.T
	node  *virt.Proxmox
	def   *vm.Definition
	order Order
}

func newRealRunner(t *testing.T, def *vm.Definition) *realRunner {
	node := virt.RealProxmox(t)
	r := &realRunner{t: t, node: node, def: def, order: Order{ID: testOrder, Group: "web", Start: 1, Exports: map[string]string{"root": "disk", "efi": "efi", "data": "disk"},
		Mapping: Mapping{"vmid": node.ID(0), "test.vmid": node.ID(0), "type": "qemu", "memory": "256MiB", "cpus": "1", "network.*": "bridge:vmbr0", "vlan.*": "none", "ready": "running"}}}
	node.Run("sh", "-ec", `cd "$0"; truncate -s 16M disk; cp "$1" efi; qemu-storage-daemon --daemonize --pidfile "$0/pid" --nbd-server addr.type=unix,addr.path="$0/nbd" \
		--blockdev file,node-name=disk,filename=disk --export nbd,id=disk,node-name=disk,writable=on \
		--blockdev file,node-name=efi,filename=efi --export nbd,id=efi,node-name=efi,writable=on >/dev/null`, node.Dir, efiTemplate)
	pid := strings.TrimSpace(node.Run("cat", node.Dir+"/pid"))
	t.Cleanup(func() { r.must(node.Command(context.Background(), "sh", "-c", "kill "+pid).Run()) })
	r.open()
	t.Cleanup(func() { r.must(errors.Join(r.remove(context.Background(), testOrder), r.Close())) })
	return r
}

func (r *realRunner) open() {
	dial := func(context.Context, string) (net.Conn, error) {
		near, far := net.Pipe()
		go func() {
			defer far.Close()
			request := make([]byte, 1+IDLength)
			if _, _ = io.ReadFull(far, request); request[0] == TunnelDefinition {
				_ = gob.NewEncoder(far).Encode(r.def)
			} else if disks, err := net.Dial("unix", r.node.Dir+"/nbd"); err == nil {
				Splice(far, disks)
			}
		}()
		return near, nil
	}
	r.Runner = Open(Options{Hypervisor: proxmox.New(""), Dir: r.node.Dir + "/a 'b'", RunDir: r.node.Dir, Admit: func(string) error { return nil },
		Dial: dial, Boot: "boot", Logger: slog.New(slog.DiscardHandler), Now: time.Now})
}

func (r *realRunner) must(err error) {
	if r.t.Helper(); err != nil {
		r.t.Fatal(err)
	}
}

// await repeats the order until the VM has a state.
func (r *realRunner) await(want State) (report Report) {
	r.t.Helper()
	r.node.Until("the VM is "+string(want), func() (err error) {
		if report, err = r.runOrder(r.t.Context(), r.order); report.State == Failed {
			r.t.Fatal(report.Problem)
		}
		return unless(report.State == want, err, string(report.State))
	})
	return report
}

func TestRealProxmoxKeepsACopyRunning(t *testing.T) {
	def := qmSample(t, "windows")
	def.Config += "cpu: x86-64-v2-AES\n"
	r := newRealRunner(t, def)
	node, id := r.node, r.node.ID(0)
	r.order.Mapping["subnet.10.0.0.0/24"] = "10.1.0.0/24"
	r.await(Ready)
	held, _ := r.machines.Load(testOrder)
	tpm, err := held.(*machine).collect(t.Context())
	r.must(unless(len(tpm.TPM[tpmDrive]) > 0, err, "the TPM has no state"))
	wantAll(t, node.QM("showcmd", id), `"reconnect-delay":600`, "type=11,value=", mediumFile(0))
	wantAll(t, node.Run("pvesm", "list", storageName), volumeName(id, testOrder, "scsi0"))
	if _, err := node.TryQM("snapshot", id, "a"); err == nil {
		t.Error("qm has taken a snapshot")
	}
	wantAll(t, node.QM("disk", "resize", id, "scsi0", "+1M"), "Redoubt manages the volumes") // qm exits with 0 if this task fails

	// The VM reaches its disks again after a restart of the daemon.
	r.must(r.Close())
	r.open()
	node.Run("sh", "-c", `echo 'qemu-io -d scsi0 "write -P 65 0 512"' | qm monitor $0`, id)
	wantAll(t, node.Run("head", "-c", "4", node.Dir+"/disk"), "AAAA")

	// Only a crash is reported as one. After a reboot, qm can start the VM without an order.
	// If a VM starts before Proxmox has cleaned up after it, the clean-up holds its lock for 30 seconds.
	awaitCleanUp := func(state State) {
		t.Helper()
		r.await(state)
		node.Run("sh", "-c", `while sleep 1; pgrep -f "qm [c]leanup $0"; do :; done`, id)
	}
	node.Run("sh", "-c", `kill -9 $(cat /run/qemu-server/$0.pid)`, id)
	awaitCleanUp(Crashed)
	r.order.Start++
	r.await(Ready)
	node.QM("stop", id)
	awaitCleanUp(Off)
	r.must(errors.Join(r.backend.unpublish(held.(*machine)), r.Close()))
	r.open()
	node.QM("start", id)
	r.await(Ready)
	node.QM("stop", id)
	awaitCleanUp(Off)

	// A new mapping keeps the ID.
	r.order.Start, r.order.Mapping = r.order.Start+1, maps.Clone(r.order.Mapping)
	r.order.Mapping["memory"] = "192MiB"
	delete(r.order.Mapping, "vmid")
	r.await(Ready)
	wantAll(t, node.Config(id), "memory: 192")
	node.QM("stop", id)

	// The hints for unprotected disks work, and those disks outlive the copy.
	follow := func(problem string) {
		t.Helper()
		found := r.await(Off).UnprotectedDisk
		wantAll(t, found.Problem, problem)
		_, command, _ := strings.Cut(found.Hint, "run qm ")
		node.QM(strings.Fields(strings.TrimSuffix(command, " with the drive's other properties"))...)
		if found := r.await(Off).UnprotectedDisk; found != (Finding{}) {
			t.Fatal(found)
		}
	}
	node.QM("set", id, "--scsi5", node.Import(make([]byte, 1<<20), "raw"))
	own := node.Volume("scsi5")
	follow("is not protected")
	node.QM("set", id, "--scsi0", node.Import(make([]byte, 1<<20), "raw"))
	follow("no longer uses")
	r.must(r.remove(t.Context(), testOrder))
	if _, err := os.Lstat(own); err != nil || strings.Contains(node.Config(id)+node.Run("pvesm", "list", storageName), testOrder) {
		t.Error(err, node.Config(id))
	}
}

func TestRealProxmoxIsolatesTests(t *testing.T) {
	for name, def := range map[string]*vm.Definition{"server": serverSample(t), "hostile": qmSample(t, "hostile")} {
		t.Run(name, func(t *testing.T) {
			r := newRealRunner(t, def)
			id, bridge := r.node.ID(0), bridgeOf("test")
			r.order.Test, r.order.Network = "t1", "test"
			if name == "server" {
				r.order.Mapping["ready"], r.order.Mapping["test.subnet"] = "serial:BdsDxe", "198.18.7.1/24"
			}
			r.await(Ready)
			ports := strings.Fields(r.node.Run("ls", "/sys/class/net/"+bridge+"/brif"))
			if len(ports) != strings.Count(r.node.Config(id), "\nnet") || strings.Count(strings.Join(ports, " "), "tap"+id) != len(ports) {
				t.Error("the bridge has the ports", ports)
			}
			r.must(unless(strings.TrimSpace(r.node.Run("cat", "/proc/sys/net/ipv4/conf/"+bridge+"/forwarding")) == "0", nil, "the bridge forwards"))
			png, err := on(r.Runner, (*machine).screenshot)(t.Context(), testOrder)
			r.must(unless(bytes.HasPrefix(png, []byte("\x89PNG")), err, "no screenshot"))
			err = r.remove(t.Context(), testOrder)
			r.must(cmp.Or(err, unless(len(r.node.Guests()) == 0 && !r.o.Hypervisor.HasInterface(t.Context(), bridge), nil, "the VM or its bridge remains")))
		})
	}
}
