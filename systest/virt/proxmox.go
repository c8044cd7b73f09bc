package virt

import (
	"bufio"
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

//go:embed proxmox.sh
var proxmoxScript string

const (
	firstProxmoxID = 990000
	proxmoxIDs     = 3 // that a test may use
)

// Proxmox is a Proxmox VE node with a bridge vmbr0. The methods of Host that use virsh do not
// work on it. Those that use a guest's agent reach the first VM, whatever name they are given.
type Proxmox struct {
	*Host
	Name    string
	Addr    string
	Storage string
	Real    bool     // its programs are Proxmox's, and not those in the folder qm
	Peer    *Proxmox // another node of its cluster, or nil

	firstID int
}

// NewProxmox starts a simulated node with QEMU 10. It ends with the test.
func NewProxmox(t testing.TB) *Proxmox {
	t.Helper()
	Require(t, "socat", "swtpm")
	p := &Proxmox{Host: newHost(t), Name: "pve1", Addr: "127.0.0.1", Storage: "local", firstID: firstProxmoxID}
	p.askAgent = p.askGuest
	usr := filepath.Join(p.Dir, "usr")
	run(t, exec.CommandContext(t.Context(), "go", "build", "-ldflags", "-s", "-o", usr+"/sbin/qm", "github.com/redoubt-dr/redoubt/systest/virt/qm"))
	run(t, exec.CommandContext(t.Context(), "sh", "-ec", `cd "$0"; for name in pvesm pveversion qmeventd; do ln -s qm sbin/$name; done
		mkdir -p share/perl5/PVE/Storage/Custom; touch share/perl5/PVE/Storage/Custom/RedoubtPlugin.pm; ln -s OVMF share/pve-edk2-firmware`, usr))
	p.hold(Options{Backports: true})
	p.Run("sh", "-c", proxmoxScript, "proxmox", p.Dir)
	return p
}

// RealProxmox returns this computer, which must be a Proxmox node. Tests take turns on it. Each
// gets VM IDs that are free, and destroys the VMs with those IDs at its end.
func RealProxmox(t testing.TB) *Proxmox {
	t.Helper()
	if _, err := exec.LookPath("qm"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root on a Proxmox VE node")
	}
	lock, err := os.Create("/run/lock/redoubt-test-proxmox")
	must(t, err)
	t.Cleanup(func() { lock.Close() })
	must(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))

	p := &Proxmox{Host: newHost(t), Storage: cmp.Or(os.Getenv("REDOUBT_PROXMOX_STORAGE"), "local"), Real: true, firstID: firstProxmoxID}
	p.holder, p.askAgent = strconv.Itoa(os.Getpid()), p.askGuest
	var members struct {
		NodeName string
		NodeList map[string]struct{ IP string }
	}
	p.must(json.Unmarshal([]byte(p.Run("cat", "/etc/pve/.members")), &members))
	p.Name, p.Addr = members.NodeName, cmp.Or(members.NodeList[members.NodeName].IP, "127.0.0.1")
	for len(p.Guests()) > 0 {
		p.firstID += proxmoxIDs
	}
	if name := os.Getenv("REDOUBT_PROXMOX_PEER"); name != "" {
		peer, host := *p, *p.Host
		peer.Host, peer.Name, peer.Addr = &host, name, members.NodeList[name].IP
		if peer.Addr == "" || name == p.Name {
			t.Fatalf("REDOUBT_PROXMOX_PEER: %q is not another node of this cluster", name)
		}
		host.askAgent = peer.askGuest
		host.ssh = []string{"ssh", "-o", "BatchMode=yes", "-o", "HostKeyAlias=" + name, "-o", "UserKnownHostsFile=/etc/pve/nodes/" + name + "/ssh_known_hosts", "root@" + peer.Addr}
		p.Peer = &peer
		peer.Run("mkdir", "-p", p.Dir)
	}
	t.Cleanup(p.cleanUp)
	return p
}

func (p *Proxmox) cleanUp() {
	for id, node := range p.Guests() {
		at := p
		if node != p.Name && p.Peer != nil {
			at = p.Peer
		}
		_, stopErr := at.TryQM("stop", id, "--skiplock", "1")
		if _, err := at.TryQM("destroy", id, "--skiplock", "1", "--purge", "1"); err != nil {
			p.t.Error(errors.Join(stopErr, err))
		}
	}
	if p.Peer != nil {
		p.must(p.Peer.Command(context.Background(), "rm", "-rf", p.Dir).Run())
	}
}

// ID returns the test's VM ID with this index.
func (p *Proxmox) ID(i int) string { return strconv.Itoa(p.firstID + i) }

// Guests returns the node of each guest that has one of the test's IDs.
func (p *Proxmox) Guests() map[string]string {
	var list struct {
		IDs map[string]struct{ Node string }
	}
	p.must(json.Unmarshal([]byte(p.read("/etc/pve/.vmlist")), &list))
	nodes := map[string]string{}
	for i := range proxmoxIDs {
		if guest, ok := list.IDs[p.ID(i)]; ok {
			nodes[p.ID(i)] = guest.Node
		}
	}
	return nodes
}

func (p *Proxmox) read(path string) string {
	p.t.Helper()
	return run(p.t, p.Command(context.Background(), "cat", path))
}

// DaemonIn begins a command line that runs a daemon on the node, until the command is killed.
func (p *Proxmox) DaemonIn() []string {
	if p.ssh == nil {
		return append(p.In(), "--net")
	}
	return append(append([]string{"ssh", "-tt"}, p.ssh[1:]...), `sh -c 'trap "kill -9 \$!" HUP; "$@" & wait' sh`)
}

// TryQM runs qm, and returns all that it prints.
func (p *Proxmox) TryQM(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	out, err := p.Command(ctx, append([]string{"/usr/sbin/qm"}, args...)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("qm %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// QM is TryQM for what must succeed.
func (p *Proxmox) QM(args ...string) string {
	p.t.Helper()
	out, err := p.TryQM(args...)
	p.must(err)
	return out
}

// Config returns the configuration file of a VM.
func (p *Proxmox) Config(id string) string {
	p.t.Helper()
	return p.read("/etc/pve/qemu-server/" + id + ".conf")
}

// Import returns the value of a new drive with this content. The format is raw if the storage is not a folder.
func (p *Proxmox) Import(content []byte, format string) string {
	p.t.Helper()
	path := filepath.Join(p.t.TempDir(), "import.raw")
	p.must(os.WriteFile(path, content, 0o600))
	if !regexp.MustCompile(`(?m)^(dir|nfs|cifs): ` + regexp.QuoteMeta(p.Storage) + `$`).MatchString(p.read("/etc/pve/storage.cfg")) {
		format = "raw"
	}
	return fmt.Sprintf("%s:0,import-from=%s,format=%s", p.Storage, path, format)
}

// Volume returns the path of a drive of the first VM.
func (p *Proxmox) Volume(key string) string {
	p.t.Helper()
	_, value, _ := strings.Cut("\n"+p.Config(p.ID(0)), "\n"+key+": ")
	return strings.TrimSpace(p.Run("/usr/sbin/pvesm", "path", value[:strings.IndexAny(value, ",\n")]))
}

// LedgerGuest returns the value of the key "args" that boots the guest of init.sh, with a ledger on two virtio disks.
func (p *Proxmox) LedgerGuest() string {
	p.t.Helper()
	p.layGuest()
	p.CopyToPeer(p.Dir+"/kernel", p.Dir+"/initramfs")
	return fmt.Sprintf("-kernel %s/kernel -initrd %[1]s/initramfs -append 'quiet no_timer_check cryptomgr.notests LEDGER=vda,vdb'", p.Dir)
}

// CopyToPeer copies files into Dir on the peer, if there is one.
func (p *Proxmox) CopyToPeer(paths ...string) {
	p.t.Helper()
	if p.Peer == nil {
		return
	}
	for _, path := range paths {
		f, err := os.Open(path)
		p.must(err)
		cmd := p.Peer.Command(p.t.Context(), "sh", "-c", `cat >"$0" && chmod 755 "$0"`, filepath.Join(p.Dir, filepath.Base(path)))
		cmd.Stdin = f
		run(p.t, cmd)
		p.must(f.Close())
	}
}

// askGuest sends a request to the agent of the first VM, and skips the replies to earlier clients.
func (p *Proxmox) askGuest(request string) (string, error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	cmd := p.Command(ctx, "socat", "-", "UNIX-CONNECT:/run/qemu-server/"+p.ID(0)+".qga")
	defer func() { cancel(); _ = cmd.Wait() }()
	in, err := cmd.StdinPipe()
	p.must(err)
	out, err := cmd.StdoutPipe()
	p.must(err)
	p.must(cmd.Start())
	id := strconv.FormatUint(rand.Uint64(), 10)
	fmt.Fprintf(in, "\xff{\"id\": %q, %s\n", id, request[1:])
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var reply struct {
			ID    string
			Error any
		}
		if json.Unmarshal(lines.Bytes(), &reply) != nil || reply.ID != id {
			continue
		}
		if reply.Error != nil {
			return "", fmt.Errorf("guest agent: %v", reply.Error)
		}
		return lines.Text(), nil
	}
	return "", errors.New("the guest agent does not answer")
}
