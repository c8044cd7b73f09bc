package guestfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// sh runs a script in dir: the images are made by the real tools.
func sh(t testing.TB, dir, script string) string {
	t.Helper()
	c := exec.Command("bash", "-ec", "PATH=$PATH:/usr/sbin:/sbin\n"+script)
	c.Dir = dir
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%s\n%v (scripts/deps.sh installs the tools)\n%s", script, err, out)
	}
	return string(out)
}

func image(t testing.TB, dir string) *io.SectionReader {
	f := must(os.Open(filepath.Join(dir, "img")))
	t.Cleanup(func() { _ = f.Close() })
	return io.NewSectionReader(f, 0, must(f.Stat()).Size())
}

// Lookup is the function Lookup for tests that need the inode.
func (f *FS) Lookup(path string) (*File, error) {
	n, err := f.Root()
	if err == nil {
		n, err = Lookup(n, path)
	}
	if err != nil {
		return nil, err
	}
	return n.(*ext4Node).File, nil
}

func content(f *File) []byte {
	b := make([]byte, f.Size)
	return must(b, f.EachData(func(off uint64, data []byte) error { copy(b[off:], data); return nil }))
}

// same compares a file or directory with the one that it was made of.
func same(t *testing.T, f *File, path string) {
	t.Helper()
	want := must(os.Lstat(path))
	switch {
	case f.Mode.Type() != want.Mode().Type():
		t.Errorf("%s is %s", path, f.Mode)
	case f.Mode.IsRegular():
		if !bytes.Equal(content(f), must(os.ReadFile(path))) || f.Mode != want.Mode() || f.Modified.Unix() != want.ModTime().Unix() {
			t.Errorf("%s differs: %s, %d bytes, %s", path, f.Mode, f.Size, f.Modified)
		}
	case f.Mode.IsDir():
		var names []string
		for after, more := "", true; more; {
			page, m, err := f.List(after, 50)
			for _, e := range must(page, err) {
				if after = e.Name; after != "lost+found" {
					names = append(names, e.Name)
					same(t, must(e.File()), filepath.Join(path, e.Name))
				}
			}
			more = m
		}
		if !slices.EqualFunc(names, must(os.ReadDir(path)), func(a string, b fs.DirEntry) bool { return a == b.Name() }) {
			t.Errorf("%s has %q", path, names)
		}
	case must(f.Target()) != must(os.Readlink(path)):
		t.Errorf("%s leads to %s", path, must(f.Target()))
	}
}

const smallTree = `mkdir -p tree/etc; cd tree
echo db1 >etc/hostname; seq 35 >inline; : >empty; echo latin >$'caf\xe9 <b>'; seq 5000 >numbers; chmod 640 numbers
setfacl -m u:1001:r numbers; ln -s etc short; ln -s $(seq -s/ 90) long
for i in $(seq 9); do echo $i | dd of=holes bs=16k seek=$i status=none; done; cd ..
`

func TestFilesAreThoseThatWentIn(t *testing.T) {
	dir := t.TempDir()
	sh(t, dir, smallTree+`seq 500000 >tree/large; echo end | dd of=tree/far bs=1M seek=70 status=none
		mkdir tree/many; for i in $(seq 600); do echo $i >tree/many/a-rather-long-name-$i; done`)
	for _, options := range []string{
		"-t ext4 -b 4096", "-t ext4 -b 1024 -O ^64bit", "-t ext2 -b 1024 -I 128", "-t ext3 -b 2048", "-t ext4 -b 65536 -O ^has_journal -N 1000",
		"-t ext4 -O inline_data", "-t ext4 -b 1024 -O bigalloc",
		"-t ext4 -b 1024 -g 1024 -N 1024 -O meta_bg,^resize_inode", "-t ext4 -b 1024 -g 1024 -N 1024 -O meta_bg,^resize_inode,^sparse_super",
	} {
		t.Run(options, func(t *testing.T) {
			sh(t, dir, "rm -f img; mke2fs -qF "+options+" -d tree img 64M; e2fsck -fyD img || [ $? = 1 ]") // -D: hash indexes
			same(t, must(must(Open(Volume{0, image(t, dir)})).Lookup("/")), filepath.Join(dir, "tree"))
		})
	}
}

func TestAttributesAreThoseThatLinuxShows(t *testing.T) {
	dir := t.TempDir()
	sh(t, dir, "mkdir -p tree/d; setfacl -m u:70000:rx,d:g:5:r tree/d")
	want := map[string]string{}
	for _, name := range []string{"system.posix_acl_access", "system.posix_acl_default"} {
		b := make([]byte, 100)
		want[name] = string(b[:must(syscall.Getxattr(dir+"/tree/d", name, b))])
	}
	for options, size := range map[string]int{"-I 128": 1, "-I 1024 -O inline_data": 1, "-I 256": 700, "-O ea_inode": 1024} {
		want["user.x"] = strings.Repeat("x", size)
		sh(t, dir, "mke2fs -qF -t ext4 -b 1024 "+options+" -d tree img 1M; debugfs -w -R 'ea_set d user.x "+want["user.x"]+"' img")
		got := map[string]string{}
		for _, a := range must(must(must(Open(Volume{0, image(t, dir)})).Lookup("d")).Attributes()) {
			got[a.Name] = string(a.Value)
		}
		for name, value := range want {
			if got[name] != value {
				t.Errorf("%s: %s is %q, want %q", options, name, got[name], value)
			}
		}
	}
}

// The length 32768 has the bit that otherwise marks an extent as unwritten.
func TestFullAndUnwrittenExtents(t *testing.T) {
	dir := t.TempDir()
	sh(t, dir, smallTree+"mke2fs -qF -t ext4 -b 1024 -d tree img 64M")
	for length, want := range map[int]string{32768: "db1\n", 32769: "\x00\x00\x00\x00"} {
		sh(t, dir, fmt.Sprintf("debugfs -w -R 'sif etc/hostname block[4] %d' img", length))
		if got := content(must(must(Open(Volume{0, image(t, dir)})).Lookup("etc/hostname"))); string(got) != want {
			t.Errorf("length %d: %q", length, got)
		}
	}
}

// withJournal makes an image of whose file "numbers" the journal has newer blocks: two committed,
// of which one needs escaping, one revoked, and one not committed.
func withJournal(features, open string) string {
	return smallTree + `mke2fs -qF -t ext4 -b 1024 -N 32 -O ` + features + ` -d tree img 2M
set -- $(debugfs -R 'blocks numbers' img 2>/dev/null)
{ printf '\xc0\x3b\x39\x98'; seq 70000 71000; } >new
printf '%s\n' '` + open + `' "jw -b $1,$2,$3 new" jc jo "jw -r $2" jc jo "jw -b $4 -c new" jc | debugfs -w -f - img`
}

func TestTheJournalIsReplayedAsByE2fsck(t *testing.T) {
	for _, c := range [][2]string{{"64bit", "jo -c -v 3"}, {"64bit", "jo -c -v 2"}, {"64bit,^metadata_csum", "jo"}, {"^64bit,^metadata_csum", "jo"}} {
		dir := t.TempDir()
		sh(t, dir, withJournal(c[0], c[1]))
		got := content(must(must(Open(Volume{0, image(t, dir)})).Lookup("numbers")))
		want := sh(t, dir, "e2fsck -y -E journal_only img >/dev/null 2>&1; debugfs -R 'cat numbers' img 2>/dev/null")
		if string(got) != want || !strings.Contains(want, "70400") || strings.Contains(want, "70200") {
			t.Errorf("%v: read %.30q, e2fsck leaves %.30q", c, got, want)
		}
	}
}

func TestPartitions(t *testing.T) {
	const gpt = `printf 'label: gpt\n1M,2M\nimg3: start=8M,size=2M\n' | sfdisk img`
	for script, want := range map[string]string{
		gpt: "1 swap,3 ext4,",
		gpt + "; echo torn | dd of=img bs=1k seek=1 conv=notrunc":                  "1 swap,3 ext4,",
		`printf '1M,2M\n4M,,E\n5M,1M\n8M,2M\n' | sfdisk img`:                       "1 swap,5 ,6 ext4,",
		`printf 'n\np\n1\n256\n767\nn\np\n2\n2048\n2559\nw\n' | fdisk -b 4096 img`: "1 swap,2 ext4,",
	} {
		dir := t.TempDir()
		sh(t, dir, smallTree+"truncate -s 16M img\n"+script+`
			truncate -s 2M swap; mkswap swap; dd if=swap of=img bs=1M seek=1 conv=notrunc
			mke2fs -qF -t ext4 -d tree part 2M; dd if=part of=img bs=1M seek=8 conv=notrunc`)
		got, all := "", must(Volumes(image(t, dir)))
		for _, v := range all {
			got += fmt.Sprintf("%d %s,", v.Partition, must(v.Format()))
		}
		if got != want {
			t.Fatalf("%s: %s", script, got)
		}
		if _, err := Open(all[0]); !errors.Is(err, redoubt.ErrInvalid) {
			t.Errorf("swap: %v", err)
		}
		same(t, must(must(Open(all[len(all)-1])).Lookup("")), filepath.Join(dir, "tree"))
	}
}

// metered fails after a number of reads, as a disk does after a deadline.
type metered struct {
	disk  []byte
	reads [][2]int
}

func (m *metered) ReadAt(p []byte, off int64) (int, error) {
	if m.reads = append(m.reads, [2]int{int(off), len(p)}); len(m.reads) > 2000 {
		return 0, os.ErrDeadlineExceeded
	}
	return copy(p, m.disk[off:]), nil
}

func (m *metered) readAll() error {
	var walk func(f *File, err error) error
	walk = func(f *File, err error) error {
		if err != nil {
			return err
		}
		if !f.Mode.IsDir() {
			_, err := f.Attributes()
			return errors.Join(err, f.EachData(func(uint64, []byte) error { return nil }))
		}
		entries, _, err := f.List("", 20)
		for _, e := range entries {
			err = errors.Join(err, walk(e.File()))
		}
		return err
	}
	all, err := Volumes(io.NewSectionReader(m, 0, int64(len(m.disk))))
	for _, v := range all {
		f, oerr := Open(v)
		if err = errors.Join(err, oerr); oerr == nil {
			err = errors.Join(err, walk(f.Lookup("")))
		}
	}
	return err
}

// FuzzDamage changes bytes that are read of sound images: nothing may panic or hang.
func FuzzDamage(f *testing.F) {
	const second = "; dd if=part of=img bs=1M seek=2 conv=notrunc"
	var sound []*metered
	for _, script := range []string{
		withJournal("64bit", "jo -c"),
		smallTree + `mke2fs -qF -t ext2 -d tree part 1M; truncate -s 4M img; printf '1M,,E\n2M,1M\n' | sfdisk img` + second,
		smallTree + `mke2fs -qF -t ext4 -O inline_data -d tree part 1M; truncate -s 4M img; echo 2M,1M | sfdisk -X gpt img` + second,
	} {
		dir := f.TempDir()
		sh(f, dir, script)
		m := &metered{disk: must(io.ReadAll(image(f, dir)))}
		sound = append(sound, must(m, m.readAll()))
	}
	for seed := range uint64(20) {
		f.Add(seed)
	}
	f.Fuzz(func(_ *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		for range 100 {
			m, was := sound[rng.IntN(len(sound))], map[int]byte{}
			for range 1 + rng.IntN(20) {
				r := m.reads[rng.IntN(len(m.reads))]
				at := r[0] + rng.IntN(1+rng.IntN(min(r[1], 512)))
				if _, changed := was[at]; !changed {
					was[at], m.disk[at] = m.disk[at], []byte{0, 0xff, m.disk[at] + 1, byte(rng.Int())}[rng.IntN(4)]
				}
			}
			_ = (&metered{disk: m.disk}).readAll()
			for at, b := range was {
				m.disk[at] = b
			}
		}
	})
}
