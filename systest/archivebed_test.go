package systest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

const (
	archiveBucket = "vault"
	archiveMarker = "a marker of 32 bytes on the disk"
	archiveLetter = "Dear reader, this file has outlived both sites.\n"
	archiveDomain = "<domain type='kvm'><name>outlives-both-sites</name></domain>\n"
	archiveNVRAM  = "the variables of the firmware"

	hugeGroup = "huge"
	hugeSize  = 16<<40 - 4096 // the largest file on ext4
)

// archiveBed is a bed with an S3 server. Beside the oracle's disks, its group has a file system and
// a VM's definition. A second group has a sparse disk of 16 TiB.
type archiveBed struct {
	*bed
	server         *s3test.Server
	proxy          *s3test.Proxy
	key, huge      string // paths
	incompressible []byte // is on the huge disk; compression alone would not hide it
}

func newArchiveBed(t *testing.T) *archiveBed {
	for _, tool := range []string{"nbdcopy", "qemu-img", "mke2fs"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("%s is not installed", tool)
		}
	}
	b := &archiveBed{server: s3test.Start(t), huge: filepath.Join(t.TempDir(), "huge")}
	b.server.MakeBucket(t, archiveBucket, true)
	b.proxy = b.server.TLSProxy(t)
	b.bed = layBed(t, site.Options{Others: []string{fmt.Sprintf("{name: %s, labels: {size: huge}, disks: [{name: d, path: %s}]}", hugeGroup, b.huge)}},
		oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: 48 << 20}, redoubt.Disk{ID: 2, Name: "b", Size: 8<<20 + 512})
	b.makeHugeDisk(b.huge)

	root, definition := filepath.Join(b.dir, "root"), filepath.Join(b.dir, "definition")
	b.must(os.Mkdir(filepath.Join(b.dir, "tree"), 0o700))
	b.must(site.MakeExt4(b.ctx, root, filepath.Dir(b.file("tree/letter.txt", archiveLetter)), 16<<20))
	f, err := os.Create(definition)
	b.must(err)
	b.must(errors.Join(f.Truncate(vm.DefinitionSize), vm.Write(f, &vm.Definition{Name: "outlives-both-sites", XML: archiveDomain,
		Disks: []vm.Disk{{Name: "root", Target: "vda"}}, State: vm.State{NVRAM: []byte(archiveNVRAM)}}), f.Close()))
	b.must(b.site.SetDisks(append(b.site.Disks, site.Disk{Name: "root", Path: root}, site.Disk{Name: vm.DefinitionDisk, Path: definition})...))
	// The host takes the group for a VM, and must not look for it in this computer's libvirt.
	config, err := os.ReadFile(b.site.Source.Config())
	b.must(err)
	b.must(os.WriteFile(b.site.Source.Config(), fmt.Appendf(config, "libvirt: {socket: %s/no-libvirt}\n", b.dir), 0o600))

	b.start()
	b.serve(b.linked(groupName))
	b.key = b.site.RecoveryKey()
	return b
}

// makeHugeDisk writes 64 KiB at 256 places, from the first byte to the last.
func (b *archiveBed) makeHugeDisk(path string) {
	f, err := os.Create(path)
	b.must(err)
	b.must(f.Truncate(hugeSize))
	random, data := rand.NewChaCha8([32]byte{}), make([]byte, 64<<10)
	for i := range int64(257) {
		_, _ = random.Read(data) // never fails
		_, err := f.WriteAt(data, min(i<<36, hugeSize-int64(len(data))))
		b.must(err)
	}
	b.incompressible = data[100:132]
	b.must(f.Close())
}

func (b *archiveBed) file(name, text string) string {
	path := filepath.Join(b.dir, name)
	b.must(os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (b *archiveBed) fileIs(path, want string) {
	b.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		b.Errorf("%s has %.100q, want %q: %v", path, got, want, err)
	}
}

func (b *archiveBed) tool(name string, args ...string) {
	b.Helper()
	if out, err := exec.CommandContext(b.ctx, name, args...).CombinedOutput(); err != nil {
		b.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
}

func (b *archiveBed) bucketFlags(bucket string) []string {
	credentials := fmt.Sprintf("[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n", s3test.AccessKey, s3test.SecretKey)
	return []string{"--bucket", b.proxy.URL + "/" + bucket, "--ca", b.file("s3.crt", string(b.proxy.CA)), "--credentials", b.file("s3.ini", credentials)}
}

// bucketCommand returns a subcommand of archive that runs without a site and without an environment.
func (b *archiveBed) bucketCommand(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(b.ctx, filepath.Join(binDir, "redoubt"), slices.Concat([]string{"archive"}, args,
		[]string{"--key", b.key, "--socket", filepath.Join(b.dir, "no-site"), "--identity", filepath.Join(b.dir, "no-identity")}, b.bucketFlags(archiveBucket+"/site"))...)
	cmd.Env = []string{"HOME=" + b.dir}
	return cmd
}

func (b *archiveBed) fromBucket(args ...string) string {
	b.Helper()
	var stderr strings.Builder
	cmd := b.bucketCommand(args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		b.Fatalf("redoubt archive %v: %v\n%s%s", args, err, out, stderr.String())
	}
	return string(out)
}

func (b *archiveBed) ownerOf(group string) (owner *site.Node) {
	b.Helper()
	n, err := b.site.AnyTarget()
	b.must(err)
	b.wait(n, "the owner of "+group, func(st *adminv1.GetStatusResponse, _ *adminv1.Group) (err error) {
		i := slices.IndexFunc(st.Groups, func(g *adminv1.Group) bool { return g.Id == group })
		if i < 0 {
			return errors.New("the group is unknown")
		}
		if owner, err = b.site.Node(st.Groups[i].Owner); err != nil {
			return err
		}
		return owner.Check()
	})
	return owner
}

func (b *archiveBed) archiveStatus(group string) *adminv1.GetArchiveResponse {
	n, err := b.site.AnyTarget()
	b.must(err)
	c, err := admin.Dial("unix:"+n.AdminSocket(), nil)
	b.must(err)
	defer c.Close()
	if got, err := c.GetArchive(b.ctx, &adminv1.GetArchiveRequest{Group: group}); err == nil {
		return got
	}
	return &adminv1.GetArchiveResponse{} // the node may be starting
}

func (b *archiveBed) awaitArchive(group, what string, ok func(*adminv1.GetArchiveResponse) bool) {
	b.Helper()
	_, err := b.site.Wait(b.ctx, b.site.Source, 4*patience, what, func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		if r := b.archiveStatus(group); r.Archive == nil || !ok(r) {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	b.must(err)
}

// peakMemory returns the highest resident size of a process so far, or 0 if it has ended.
func peakMemory(pid int) (bytes uint64) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if _, rest, ok := strings.Cut(string(status), "VmHWM:"); ok {
		_, _ = fmt.Sscan(rest, &bytes) // the kernel writes a number of KiB
	}
	return bytes << 10
}
