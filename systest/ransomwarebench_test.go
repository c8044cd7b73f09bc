package systest

import (
	"crypto/cipher"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/dbload"
	"github.com/redoubt-dr/redoubt/systest/once"
)

var samplePackages = flag.String("detection.packages", "emacs-common locales manpages-de adwaita-icon-theme gdb cmake libc6-dev",
	"Debian packages whose files TestDetectionOnFileSystems works with")

// attackRate is how many bytes of files the encryptor goes through between two syncs, which are a second apart.
const attackRate = 4 << 20

// TestDetectionOnFileSystems measures the delay and the false alarms that docs/plan/performance.md
// reports. Each case has a site of its own, with the default limits and no baseline.
func TestDetectionOnFileSystems(t *testing.T) {
	if err := site.CanMount(); err != nil {
		t.Skip(err)
	}
	samples := sampleFiles(t)
	photos := t.TempDir()
	for seed, name := range []string{"old", "new"} {
		if _, err := writePhotosAndDocuments(filepath.Join(photos, name), 400, uint64(seed)); err != nil {
			t.Fatal(err)
		}
	}
	oldPhotos := fmt.Sprintf("cp -a '%s/old' data", photos)
	for _, k := range fileSystems[:2] {
		run := func(name string, test func(*detectionBed)) {
			t.Run(k.kind+"/"+name, func(t *testing.T) {
				t.Parallel()
				test(newDetectionBed(t, k, samples))
			})
		}
		attack := func(name, prepare string, encrypt func(*encryptor, string, []byte)) {
			run(name, func(b *detectionBed) { b.protect(prepare); b.attack(encrypt) })
		}
		const files = `cp -a "$S/files" data`
		inPlace := func(e *encryptor, path string, b []byte) { e.overwrite(path, b, len(b), len(b)) }
		attack("in-place", files, inPlace)
		attack("small-files-only", files, func(e *encryptor, path string, b []byte) {
			if len(b) < 16<<10 {
				inPlace(e, path, b)
			}
		})
		run("in-place-during-pgbench", func(b *detectionBed) {
			b.protect(files)
			load := b.pgbench("600")
			b.must(load.Start())
			defer func() { _, _ = load.Process.Kill(), load.Wait() }()
			b.attack(inPlace)
		})
		first4KiB := func(e *encryptor, path string, b []byte) { e.overwrite(path, b[:min(len(b), 4096)], 4096, 4096) }
		attack("first-4KiB", files, first4KiB)
		attack("photos-in-place", oldPhotos, inPlace)
		attack("photos-first-4KiB", oldPhotos, first4KiB)
		attack("16-of-32-bytes", files, func(e *encryptor, path string, b []byte) { e.overwrite(path, b, 16, 32) })
		attack("new-then-delete", files, func(e *encryptor, path string, b []byte) {
			e.overwrite(path+".locked", b, len(b), len(b))
			e.bed.must(os.Remove(path))
		})
		attack("one-large-file", `mkdir data; tar -C "$S" -cf data/all.tar files`, inPlace)

		work := func(name, prepare, script string) {
			run(name, func(b *detectionBed) { b.protect(prepare); b.shell(script); b.expectCalm() })
		}
		const (
			install = `dpkg --root="$PWD" --log="$PWD/dpkg.log" --path-include='/*' --force-depends --force-overwrite -i "$S"/plain/*.deb`
			thin    = `find data -type f | sort | awk 'NR%4' | xargs -d '\n' rm`
			fill    = `; sync -f .; fallocate -l $(($(df -B1 --output=avail . | tail -1) - 8000000)) filler; `
			copyAll = `for f in "$S"/archives/*; do [ $(stat -c %s "$f") -gt $(($(df -B1 --output=avail . | tail -1) - 4000000)) ] || cp "$f" .; sync -f .; sleep 1; done`
		)
		work("package-upgrade", `mkdir -p var/lib/dpkg/info var/lib/dpkg/updates; touch var/lib/dpkg/status; `+install,
			`for i in 1 2; do cp "$S"/archives/*.deb var; `+install+`; rm var/*.deb; sync -f .; sleep 5; done`)
		work("archives-to-new-space", "", copyAll)
		work("archives-over-deleted-files", files+fill+`rm -r data`, copyAll)
		work("archives-between-files", files+fill+thin, copyAll)
		copyPhotos := fmt.Sprintf(`for f in '%s'/new/0[01]*; do cp "$f" .; done`, photos)
		work("archives-over-deleted-photos", oldPhotos+fill+`rm -r data`, copyAll)
		work("archives-between-photos", oldPhotos+fill+thin, copyAll)
		work("photos-between-photos", oldPhotos+fill+thin, copyPhotos)
		run("pgbench", func(b *detectionBed) {
			b.protect("")
			b.must(b.pgbench("30").Run())
			b.expectCalm()
		})
		run("luks", (*detectionBed).luks)
	}
}

// sampleFiles returns a folder with the packages unpacked ("files"), repacked without their
// scripts ("plain"), and in compressed archives of several formats ("archives").
func sampleFiles(t *testing.T) string {
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "redoubt", fmt.Sprintf("detection-%08x", redoubt.Checksum([]byte(*samplePackages))))
	err = once.Fill(dir, func(empty string) error {
		cmd := exec.Command("bash", "-ec", `mkdir files plain archives; cd archives; apt-get download $0; cd ..
			for deb in archives/*.deb; do
				dpkg-deb -R "$deb" one; find one/DEBIAN -type f ! -name control -delete; dpkg-deb -Znone -b one plain
				rm -r one/DEBIAN; cp -a one/. files; rm -r one
				ar p "$deb" data.tar.xz >>archives/all.tar.xz
			done
			tar -c files/usr/share | gzip -1 >archives/share.tar.gz
			tar -c files/usr/share | zstd -q >archives/share.tar.zst`, *samplePackages)
		cmd.Dir = empty
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// detectionBed is a site of one node, with a file system on its only disk.
type detectionBed struct {
	*fsBed
	samples, image string
}

func newDetectionBed(t *testing.T, k fileSystem, samples string) *detectionBed {
	k.options = "defaults" // Without discard, free space keeps its old content.
	if k.kind == "ext4" {
		k.make = []string{"mkfs.ext4", "-q", "-F", "-b", "4096", "-m", "0", "-E", "lazy_itable_init=0"}
	}
	b := &detectionBed{fsBed: &fsBed{bed: &bed{T: t, ctx: accepting(t)}, fs: k}, samples: samples}
	var err error
	b.dir, err = os.MkdirTemp("", "st")
	b.must(err)
	t.Cleanup(func() { _ = os.RemoveAll(b.dir) })
	b.image = filepath.Join(b.dir, "a")
	b.must(errors.Join(os.Chmod(b.dir, 0o755), os.WriteFile(b.image, nil, 0o600), os.Truncate(b.image, 512<<20)))
	b.site, err = site.New(b.ctx, site.Options{BinDir: binDir, Dir: b.dir, Group: groupName, Targets: 1, JournalMax: "1GiB", Segment: "16MiB",
		Disks: []site.Disk{{Name: "a", Path: b.image}}})
	b.must(err)
	b.disks = []redoubt.Disk{{Name: "a"}}
	t.Cleanup(b.end)
	t.Cleanup(b.detach)
	return b
}

// shell runs a script in the mounted file system, with the samples in $S.
func (b *detectionBed) shell(script string) {
	b.Helper()
	tool(b.bed, "bash", "-ec", `cd "$0"; S=$1; `+script+"\nsync -f .", b.mount, b.samples)
}

// protect makes a file system, runs the script in it, and mounts it again as a protected disk.
func (b *detectionBed) protect(script string) {
	tool(b.bed, append(b.fs.make, b.image)...)
	path := filepath.Join(b.dir, "fs")
	b.must(os.Mkdir(path, 0o755))
	tool(b.bed, "mount", "-o", "loop", b.image, path)
	b.mount = path
	b.shell(script)
	b.unmount()
	b.start()
	b.copied()
	b.attach()
	b.mountIt()
	b.examined()
}

func (b *detectionBed) expectCalm() {
	b.shell("")
	r := b.examined()
	d := r.GetDetection()
	b.Logf("RESULT %s: %d false alarms; %.0f%% of the byte limit, %.0f%% of the file limit, %d lost headers", b.Name(), len(r.Suspicions),
		100*float64(d.ReplacedBytes)/float64(d.ReplacedBytesLimit), 100*float64(d.RandomFiles)/float64(d.RandomFilesLimit), d.LostHeaders)
	if len(r.Suspicions) > 0 {
		b.Errorf("false alarm: %v", r.Suspicions)
	}
}

// pgbench creates a database on the file system, and returns the command that loads it for some seconds.
func (b *detectionBed) pgbench(seconds string) *exec.Cmd {
	db := &dbload.Postgres{Dir: filepath.Join(b.mount, "pg"), Run: filepath.Join(b.dir, "pg")}
	b.must(db.Create())
	b.Cleanup(func() { b.must(db.Close()) })
	tool(b.bed, "pgbench", "-h", db.Run, "-U", "judge", "-i", "-s", "3", "postgres")
	return exec.CommandContext(b.ctx, "pgbench", "-h", db.Run, "-U", "judge", "-c", "2", "-R", "150", "-T", seconds, "postgres")
}

// luks fills and rewrites a file system inside a LUKS volume, which QEMU's driver encrypts.
func (b *detectionBed) luks() {
	const secret = "secret,id=key,data=test"
	// qemu-img would time its key derivation, which fails at random on a fast processor.
	tool(b.bed, "sh", "-c", `printf test | cryptsetup luksFormat -q --type luks1 --pbkdf-force-iterations 1000 --key-file - "$0"`, b.image)
	b.start()
	b.copied()
	b.examined()
	x, socket := b.serving(), filepath.Join(b.dir, "luks.sock")
	server := exec.Command("qemu-nbd", "-t", "-e", "0", "-k", socket, "-x", "a", "--object", secret, "--image-opts",
		"driver=luks,key-secret=key,file.driver=nbd,file.server.type=unix,file.server.path="+x.Socket+",file.export="+x.Export)
	server.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	b.must(server.Start())
	b.Cleanup(func() { b.detach(); _, _ = server.Process.Kill(), server.Wait() })
	b.until(func() bool { _, err := os.Stat(socket); return err == nil })
	var err error
	b.dev, err = site.AttachNBD(b.ctx, filepath.Join(b.dir, "nbd"), socket, "a")
	b.must(err)
	tool(b.bed, append(b.fs.make, b.dev.Path)...)
	b.mountIt()
	b.shell(`cp -a "$S/files" data; sync -f .; sleep 5; cp -a "$S/files/usr/share" data/usr`)
	b.expectCalm()
}

// An encryptor encrypts the test's own copies of the sample files at attackRate.
type encryptor struct {
	bed                     *detectionBed
	keys                    cipher.Stream
	began                   time.Time
	files, bytes, sinceSync int
	detected                time.Duration
}

// overwrite writes data to the file, with the first n bytes of each period encrypted.
func (e *encryptor) overwrite(path string, data []byte, n, period int) {
	e.files++
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	e.bed.must(err)
	defer func() { e.bed.must(f.Close()) }()
	for i := 0; i < len(data); i += period {
		part := data[i:min(i+n, len(data))]
		e.keys.XORKeyStream(part, part)
	}
	for len(data) > 0 && e.detected == 0 {
		written, err := f.Write(data[:min(len(data), 1<<20)])
		e.bed.must(err)
		data = data[written:]
		e.bytes += written
		if e.sinceSync += written; e.sinceSync >= attackRate {
			e.pause()
		}
	}
}

// pause syncs, waits for the next whole second of the attack, and looks at the group's health.
func (e *encryptor) pause() {
	b := e.bed
	b.shell("")
	e.sinceSync = 0
	time.Sleep(time.Second - time.Since(e.began)%time.Second)
	_, g, err := b.site.Status(b.ctx, b.site.Targets[0])
	if b.must(err); underSuspicion(g) {
		e.detected = time.Since(e.began)
	}
}

func (b *detectionBed) attack(encrypt func(*encryptor, string, []byte)) {
	_, g, err := b.site.Status(b.ctx, b.site.Source)
	b.must(err)
	e := &encryptor{bed: b, keys: newKeyStream(), began: time.Now()}
	b.must(filepath.WalkDir(filepath.Join(b.mount, "data"), func(path string, d fs.DirEntry, err error) error {
		if err != nil || e.detected != 0 || !d.Type().IsRegular() || strings.HasSuffix(path, ".locked") {
			return err
		}
		data, err := os.ReadFile(path)
		if err == nil {
			encrypt(e, path, data)
		}
		return err
	}))
	for e.detected == 0 && time.Since(e.began) < 2*patience {
		e.pause()
	}
	if e.detected == 0 {
		b.Fatalf("RESULT %s: not detected after %d MiB in %d files: %v", b.Name(), e.bytes>>20, e.files, b.examined())
	}
	b.Logf("RESULT %s: detected after %.0f s and %d MiB in %d files", b.Name(), e.detected.Seconds(), e.bytes>>20, e.files)
	if clean := b.keptPoint(); uint64(clean.LSN) > g.GetHead().GetLsn() {
		b.Errorf("the clean point is %s, but the attack began after %v", clean, g.Head)
	}
}
