package systest

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/guest"
)

// makeVolumes creates a volume group on the disks a and b, without the kernel's device mapper. The
// volumes xfs and ext start at 1 MiB of one disk each, and fat lies on both.
const makeVolumes = `truncate -s 328M a; truncate -s 48M b d e f; truncate -s 128M c; printf XFSB | dd of=e conv=notrunc
A=$(losetup -f --show a) B=$(losetup -f --show b); trap 'losetup -d $A $B' EXIT
o="--devices $A,$B --driverloaded n --autobackup n"
vgcreate $o filestest $A $B
lvcreate $o -an -Zn -n xfs -l 80 filestest $A:0-79; lvcreate $o -an -Zn -n ext -l 8 filestest $B:0-7; lvcreate $o -an -Zn -n fat -l 2 filestest $A:80-80 $B:8-8
mkdir -p want/fat/Sub; seq 800000 >want/fat/large; echo x >'want/fat/Sub/A long name.txt'; truncate -s 8M fat; mkfs.vfat fat; mcopy -si fat want/fat ::tree
dd if=fat of=$A bs=1M count=4 seek=321 conv=fsync; dd if=fat of=$B bs=1M skip=4 seek=33 conv=fsync
X=$(losetup -f --show -o 1M --sizelimit 320M a); mkfs.xfs -q $X; losetup -d $X
mkfs.ext4 -qF -O ^metadata_csum -E offset=1048576 b 32M; mkfs.btrfs -q c; mkfs.ntfs -qFQ d; mkfs.ext4 -qF f
printf '%s\n' 'mkdir damaged' 'mkdir damaged/lost' 'zap_block -f damaged -o 28 -l 2 -p 1 0' | debugfs -wf - 'b?offset=1048576'`

// Reparse points of NTFS: that of a deduplicated file, and a junction to C:\tree.
const (
	deduplicated = "\x13\x00\x00\x80\x04\x00\x00\x00data"
	junction     = "\x03\x00\x00\xa0\x22\x00\x00\x00\x00\x00\x16\x00\x18\x00\x00\x00" +
		"\\\x00?\x00?\x00\\\x00C\x00:\x00\\\x00t\x00r\x00e\x00e\x00\x00\x00\x00\x00"
)

// makeTree fills the directory $1 with every kind of entry.
const makeTree = `cd $1; mkdir -p tree load; cd tree; mkdir -p empty a/b many; seq 300000 >large; : >a/nothing; echo x >$'new\nline "$(q)" \\ -*'; echo x >$(printf 'é%.0s' {1..100})
ln large a/b/hard; ln -s ../large a/link; ln -s /etc/passwd absolute; echo data | dd of=sparse bs=1M seek=5; truncate -s 12M sparse
if [ $1 != ntfs ]; then
	echo x >$'caf\xe9'; mkfifo fifo; mknod char c 1 3; mknod block b 259 70000; truncate -s 100G hole; cp a/nothing setuid
	chown -h 100000:70000 a/link setuid a/b; chmod 4751 setuid; chmod 3770 a/b; touch -d '1969-07-20 20:17:40.25' a/nothing
	setfacl -m u:1001:rw,g::- large; setfacl -m d:g:1002:rx empty
fi
if [ $1 = btrfs ]; then btrfs subvolume create sub; echo x >sub/inside; touch many/{1..1100}; fi`

// describeTree prints what must be equal in two trees. Its argument lists the attributes.
const describeTree = `{ find . -printf "%P %y %l $1\n" ! -type d -printf '%P %s %n\n'; find . -type f ! -name hole -exec sha256sum {} +; getfacl -sn large empty
find . \( -type b -o -type c \) -exec stat -c '%n %t %T' {} +; find . -size +10M -printf '%P %b\n' | awk '{print $1, $2 < 1000}'; } | LC_ALL=C sort`

// Trees that were recorded on the mounted file systems are restored from a point that was taken under load.
func TestFilesOfEveryFileSystem(t *testing.T) {
	if err := site.CanMount(); err != nil {
		t.Skipf("no file system on an NBD export here: %v", err)
	}
	b := &bed{T: t, ctx: accepting(t)}
	useGuestKernel(t)
	var err error
	b.dir, err = os.MkdirTemp("", "st")
	b.must(err)
	t.Cleanup(func() { os.RemoveAll(b.dir) })
	sh := func(script string, args ...string) string {
		t.Helper()
		c := exec.Command("bash", append([]string{"-ec", "PATH=$PATH:/usr/sbin:/sbin\n" + script, "bash"}, args...)...)
		c.Dir = b.dir
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("%s\n%v\n%s", script, err, out)
		}
		return string(out)
	}
	sh(makeVolumes)
	var disks []site.Disk
	for _, name := range strings.Fields("a b c d e f") {
		disks = append(disks, site.Disk{Name: name, Path: filepath.Join(b.dir, name)})
	}
	b.site, err = site.New(b.ctx, site.Options{BinDir: binDir, Dir: b.dir, Group: groupName, JournalMax: "256MiB", Segment: "4MiB", Targets: 2, Data: 1, Parity: 1, Disks: disks})
	b.must(err)
	t.Cleanup(b.end)
	for _, n := range b.site.Nodes() {
		b.must(n.Start())
	}
	const unix = "%m %U %G %T@"
	volumes := []struct{ name, disk, path, mount, attributes string }{
		{"xfs", "a", "/b/xfs", "-t xfs -o loop,offset=1048576", unix}, {"ext", "b", "/a/ext", "-t ext4 -o loop,offset=1048576", unix},
		{"btrfs", "c", "/c", "-t btrfs", unix}, {"ntfs", "d", "/d", "-t ntfs-3g", "%T@"}, {"plain", "f", "/f", "-t ext4", unix},
	}
	served, want := b.serving(), map[string]string{}
	for _, v := range volumes {
		dev, err := site.AttachNBD(b.ctx, filepath.Join(b.dir, "nbd"+v.disk), served.Socket, strings.TrimSuffix(served.Export, "a")+v.disk)
		b.must(err)
		t.Cleanup(func() { _ = dev.Close() })
		sh("mkdir $1; mount $2 $3 $1", v.name, v.mount, dev.Path)
		t.Cleanup(func() { _ = exec.Command("umount", "-l", filepath.Join(b.dir, v.name)).Run() })
		sh(makeTree+"\nsync -f .; blockdev --flushbufs $2", v.name, dev.Path)
		want[v.name] = sh("cd $2/tree;"+describeTree, v.attributes, v.name)
	}
	sh("mkdir -p ntfs/windows/junction; : >ntfs/windows/deduplicated")
	for name, data := range map[string]string{"junction": junction, "deduplicated": deduplicated} {
		b.must(syscall.Setxattr(filepath.Join(b.dir, "ntfs/windows", name), "system.ntfs_reparse_data", []byte(data), 0))
	}
	sh("sync ntfs/windows; blockdev --flushbufs $(findmnt -no SOURCE ntfs)")
	b.linked(groupName)
	stop := make(chan struct{})
	var load, loading sync.WaitGroup
	for _, v := range volumes {
		loading.Add(1)
		load.Go(func() {
			for i := 0; ; i++ {
				if f, err := os.Create(filepath.Join(b.dir, v.name, "load", fmt.Sprint(i%50))); err == nil {
					_, _ = f.Write(make([]byte, 9000))
					_, _ = f.Sync(), f.Close()
				}
				if i == 5 {
					loading.Done()
				}
				select {
				case <-stop:
					if i > 5 {
						return
					}
				default:
				}
			}
		})
	}
	loading.Wait()
	b.atHost("bookmark", groupName, "load")
	close(stop)
	load.Wait()
	for i, step := range []string{"", "rm xfs/tree/large"} {
		sh(step + "\nsync -f xfs")
		b.atHost("bookmark", groupName, fmt.Sprint("step", i))
		b.linked(groupName)
	}

	n := b.site.Targets[0]
	files := func(args ...string) (string, error) {
		return b.site.Run(b.ctx, append([]string{"--socket", n.AdminSocket(), "--json", "files", args[0], groupName}, args[1:]...)...)
	}
	var search sync.WaitGroup
	defer search.Wait()
	search.Go(func() {
		out, err := files("versions", "/a/xfs/tree/large", "--since=bookmark:step0", "--until=bookmark:step1", "--samples=2")
		var found struct{ Versions []struct{ Entry *struct{} } }
		if json.Unmarshal([]byte(out), &found) != nil || len(found.Versions) != 2 || found.Versions[0].Entry == nil || found.Versions[1].Entry != nil {
			t.Errorf("the versions of a deleted file: %s, %v", out, err)
		}
	})
	get := func(path, to string, flags ...string) {
		t.Helper()
		_, err := files(append([]string{"get", path + "/tree", "--at=bookmark:load", "--to", filepath.Join(b.dir, to)}, flags...)...)
		b.must(err)
	}
	for _, v := range volumes {
		get(v.path, "got-"+v.name, "--trust")
		trees := []string{"got-" + v.name}
		if v.name == "xfs" || v.name == "plain" {
			get(v.path, v.name+".tar", "--tar")
			sh("mkdir $1.x; tar --acls -C $1.x -xf $1", v.name+".tar")
			trees = append(trees, v.name+".tar.x/tree")
		}
		for _, tree := range trees {
			if got := sh("cd $2;"+describeTree, v.attributes, tree); got != want[v.name] {
				b.must(os.WriteFile(filepath.Join(b.dir, "1"), []byte(want[v.name]), 0o600))
				b.must(os.WriteFile(filepath.Join(b.dir, "2"), []byte(got), 0o600))
				t.Errorf("%s differs:\n%.2000s", tree, sh("diff -a 1 2 || true"))
			}
		}
	}
	get("/a/fat", "got-fat")
	get("/f", "untrusted")
	sh(`diff -r want/fat got-fat; cd untrusted; [ -e setuid ]; [ ! -u setuid ]; [ ! -e char ]; echo mine >large`)
	b.refusal(n, "already exist", "files", "get", groupName, "/f/tree", "--at=bookmark:load", "--to", filepath.Join(b.dir, "untrusted"))
	sh(`grep -qx mine untrusted/large; rm -r untrusted/a; mkdir outside; ln -s ../outside untrusted/a`)
	get("/f", "untrusted", "--force")
	sh(`cmp untrusted/large got-plain/large; [ -e untrusted/a/nothing ]; rmdir outside`)
	b.refusal(n, "XFS file system is damaged", "files", "ls", groupName, "/e", "--at=bookmark:load")
	if out, err := files("ls", "/a", "--at=bookmark:load"); !strings.Contains(out, `"FAT"`) {
		t.Errorf("the logical volumes: %s, %v", out, err)
	}
	b.refusal(n, "EXT4-fs error", "files", "ls", groupName, "/a/ext/damaged", "--at=bookmark:load")
	b.refusal(n, "only Windows can read it", "files", "get", groupName, "/d/windows", "--at=bookmark:load", "--to", filepath.Join(b.dir, "windows"))
	sh(`[ "$(readlink windows/junction)" = ../tree ]; [ "$(ls windows)" = junction ]`)

	// The open appliance has no privileges and no network, and leaves nothing behind when the daemon is killed.
	search.Wait()
	await := func(script string, args ...string) {
		t.Helper()
		sh("f() { "+script+"; }; until f \"$@\"; do [ $SECONDS -lt 120 ] || { set -x; f \"$@\"; exit; }; sleep .1; done", args...)
	}
	daemon := fmt.Sprint(n.Pid())
	await(`[ $(cat /proc/$1/task/*/children | wc -w) = 1 ]`, daemon) // the search's helper has gone
	helpers := strings.Fields(sh(`below() { for p in $(cat /proc/$1/task/*/children); do echo $p; below $p; done; }; below $1 2>/dev/null`, daemon))
	dir := sh(`for p; do grep -qP '^Uid:(\t65534){4}' /proc/$p/status; grep -qP '^CapEff:\t0+$' /proc/$p/status; [ ! /proc/$p/ns/net -ef /proc/self/ns/net ]; done
grep -q qemu /proc/$3/comm; readlink -n /proc/$2/cwd`, helpers...) // the helper, guestfish and QEMU
	n.Kill()
	await(`[ ! -e "$1" ] && ! grep -sP '^State:\t[^Z]' /proc/{$2,$3,$4}/status | grep .`, append([]string{dir}, helpers...)...)
}

// useGuestKernel lets the daemons that the test starts from now on run libguestfs.
func useGuestKernel(t *testing.T) {
	env, err := guest.SuperminEnv(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	shareDirectories(t, "/lib/modules", "/var/cache/redoubt-files")
	env["LIBGUESTFS_BACKEND_SETTINGS"] = "force_tcg" // the KVM of some test machines cannot boot Linux
	for key, value := range env {
		t.Setenv(key, value)
	}
}

// shareDirectories creates those of the directories that are missing. Tests in other processes may use
// them at the same time, so the last test to finish removes them.
func shareDirectories(t *testing.T, dirs ...string) {
	const marker = "/.created-by-tests"
	lock, err := os.Open("/var/cache")
	if err == nil {
		err = unix.Flock(int(lock.Fd()), unix.LOCK_SH)
	}
	for _, dir := range dirs {
		if err == nil && os.Mkdir(dir, 0o755) == nil {
			err = os.WriteFile(dir+marker, nil, 0o644)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		defer lock.Close()
		last := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil
		for _, dir := range dirs {
			if _, err := os.Stat(dir + marker); last && err == nil {
				_ = os.RemoveAll(dir) // What is left does no harm.
			}
		}
	})
}
