package systest

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// vmName names the machine of a hypervisorBed, and so its group.
const vmName = "vm1"

// hypervisorBed is two sites without a group. The source and the first target have libvirt.
type hypervisorBed struct {
	*bed
	home, away *virt.Host
	bin        string // folder of the programs; empty for binDir
}

func newHypervisorBed(t *testing.T) *hypervisorBed {
	t.Helper()
	return newHypervisorBedOn(t, virt.NewHost(t), virt.NewHost(t))
}

func newHypervisorBedOn(t *testing.T, home, away *virt.Host) *hypervisorBed {
	t.Helper()
	return newHypervisorBedOf(t, binDir, home, away)
}

func newHypervisorBedOf(t *testing.T, bin string, home, away *virt.Host) *hypervisorBed {
	t.Helper()
	b := &hypervisorBed{bed: &bed{T: t, ctx: accepting(t)}, home: home, away: away, bin: bin}
	var err error
	b.dir, err = os.MkdirTemp("", "st")
	b.must(err)
	t.Cleanup(func() { os.RemoveAll(b.dir) })
	b.site, err = site.New(b.ctx, site.Options{BinDir: bin, Dir: b.dir, Group: vmName,
		Hosts: []site.Host{{In: b.home.In()}, {In: b.away.In()}, {}, {}}})
	b.must(err)
	t.Cleanup(b.end)
	b.must(os.Chmod(b.dir, 0o755)) // as /run and /var/lib are
	for _, n := range b.site.Nodes() {
		b.must(os.Chmod(n.Dir, 0o755))
	}
	b.start()
	for _, n := range b.site.Nodes() {
		b.answers(n)
	}
	return b
}

// answers waits for a daemon that was started.
func (b *hypervisorBed) answers(n *site.Node) {
	b.Helper()
	b.home.Until(n.Name, func() error { return b.site.Call(b.ctx, n, nil, "group", "list") })
}

// typed is redoubt as an administrator types it on a hypervisor host.
func (b *hypervisorBed) typed(h *virt.Host, args ...string) *exec.Cmd {
	n := b.site.Source
	if h == b.away {
		n = b.site.Targets[0]
	}
	program := filepath.Join(cmp.Or(b.bin, binDir), "redoubt")
	return h.Command(b.ctx, append([]string{program, "--socket", n.AdminSocket()}, site.WithYes(b.ctx, program, args)...)...)
}

// on runs a command that must succeed, and returns what it prints.
func (b *hypervisorBed) on(h *virt.Host, args ...string) string {
	b.Helper()
	var stderr strings.Builder
	cmd := b.typed(h, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		b.Fatalf("redoubt %s: %v\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out)
}

// jsonOn is on with --json.
func (b *hypervisorBed) jsonOn(h *virt.Host, answer proto.Message, args ...string) {
	b.Helper()
	b.must(protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal([]byte(b.on(h, append(args, "--json")...)), answer))
}
