package systest

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math"
	mathrand "math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// storedSite is a site whose files pass from a release to this version through a tar file. The tar
// file also has the model's changes, so the expected content never passes through Redoubt.
//
// The files must open on any computer and at any later date:
//   - They hold absolute paths and addresses, so the site gets its folder and loopback address again.
//   - They identify each image by its inode, so unpackSite enters the new inodes.
//   - Certificates are extended to a hundred years before the site is packed.
type storedSite struct {
	*upgrade
	version string
	notes   storedNotes
}

// storedNotes is the file notes.json of a stored site.
type storedNotes struct {
	Dir, Loopback string
	Ports         []int
	Disks         []redoubt.Disk
	Epochs        []storedEpoch
	Values        map[string]json.RawMessage // see note
}

// storedEpoch places the changes in the model's log of one epoch.
type storedEpoch struct {
	Fork redoubt.Position // zero for the first epoch
	LSNs []redoubt.LSN
	Head redoubt.LSN
}

// smallChanges keeps the tar files small, because half of the changes do not compress.
var smallChanges = oracle.Mix{Zero: 6, Trim: 6, FUA: 3, Flush: 2, Hot: 60, MaxLen: 512}

// layStoredSite prepares a site with the programs of a release, and starts nothing.
func layStoredSite(t *testing.T, version string, o site.Options, diskSize uint64) *storedSite {
	t.Helper()
	o.BinDir = installRelease(t, version)
	t.Setenv("TMPDIR", "/tmp")
	b := layBed(t, o, smallChanges, redoubt.Disk{ID: 1, Name: "a", Size: diskSize}, redoubt.Disk{ID: 2, Name: "b", Size: 16<<10 + 512})
	s := &storedSite{upgrade: &upgrade{b, o.BinDir}, version: version}
	s.notes = storedNotes{b.dir, b.site.Loopback, b.site.Ports, b.disks, []storedEpoch{{}}, map[string]json.RawMessage{}}
	s.keepStateInFolder()
	for i, d := range b.disks {
		image := make([]byte, d.Size)
		for off := 0; off < len(image); off += 8 {
			binary.BigEndian.PutUint64(image[off:], uint64(d.ID)<<56|uint64(off/4096))
		}
		b.must(errors.Join(os.WriteFile(b.site.Disks[i].Path, image, 0o600), os.WriteFile(b.site.Disks[i].Path+".base", image, 0o600)))
	}
	s.extendCertificates()
	return s
}

// keepStateInFolder keeps the daemons' records of groups out of /var/lib. There, the record of an
// earlier run would make the unpacked journal look outdated.
func (s *storedSite) keepStateInFolder() {
	s.Setenv("REDOUBT_DEMO_STATE", filepath.Join(s.dir, "state"))
}

// since reports whether the site was stored by the given release or a later one.
func (s *storedSite) since(version string) bool { return !releasedBefore(s.T, s.version, version) }

// note stores values for the check, which gets them with recall.
func (s *storedSite) note(name string, values ...any) {
	s.Helper()
	text, err := json.Marshal(values)
	s.must(err)
	s.notes.Values[name] = text
}

func (s *storedSite) recall(name string, pointers ...any) {
	s.Helper()
	s.must(json.Unmarshal(s.notes.Values[name], &pointers))
}

func (s *storedSite) glob(pattern string) []string {
	s.Helper()
	paths, err := filepath.Glob(filepath.Join(s.dir, pattern))
	s.must(err)
	return paths
}

func (s *storedSite) readFile(path string) []byte {
	s.Helper()
	content, err := os.ReadFile(path)
	s.must(err)
	return content
}

// extendCertificates signs the site's certificates again, with nothing changed but their end.
func (s *storedSite) extendCertificates() {
	s.Helper()
	read := func(paths ...string) (cert *x509.Certificate, key any) {
		for _, path := range paths {
			for block, rest := pem.Decode(s.readFile(path)); block != nil; block, rest = pem.Decode(rest) {
				var err error
				if block.Type == "CERTIFICATE" {
					cert, err = x509.ParseCertificate(block.Bytes)
				} else {
					key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
				}
				s.must(err)
			}
		}
		return cert, key
	}
	byHand := []string{filepath.Join(s.dir, "ca", "ca.crt"), filepath.Join(s.dir, "ca", "ca.key")}
	certificates, authority := slices.Concat(s.glob("*/node.crt"), s.glob("*/id/node.crt")), s.glob("t1/id/authority-*.key")
	if len(authority) == 0 { // The authority of an enrolled site lasts a hundred years anyway.
		certificates, authority = slices.Concat(certificates, s.glob("*/ca.crt"), s.glob("*/id/ca.crt")), byHand
	}
	issuer, key := read(authority...)
	for _, path := range certificates {
		cert, _ := read(path)
		cert.NotAfter = issuer.NotBefore.AddDate(100, 0, 0)
		der, err := x509.CreateCertificate(rand.Reader, cert, issuer, cert.PublicKey, key)
		s.must(err)
		s.must(os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	}
}

// tar keeps the exact modification times and the extended attributes of the images.
func (s *storedSite) tar(dir string, args ...string) {
	s.Helper()
	tool(s.bed, append([]string{"tar", "--directory", dir, "--xattrs", "--xattrs-include=user.*", "--use-compress-program=xz -9"}, args...)...)
}

// pack kills the daemons and writes the tar file.
func (s *storedSite) pack(file string) {
	s.Helper()
	s.site.Close()
	s.extendCertificates()
	for i := range s.notes.Epochs {
		stored, epoch := &s.notes.Epochs[i], redoubt.Epoch(i+1)
		stored.Head = s.model.Head(epoch)
		for _, c := range s.model.Changes(epoch, 0, math.MaxUint64) {
			stored.LSNs = append(stored.LSNs, c.Position.LSN)
		}
	}
	notes, err := json.Marshal(s.notes)
	s.must(err)
	s.must(errors.Join(os.WriteFile(filepath.Join(s.dir, "notes.json"), notes, 0o600), os.MkdirAll(filepath.Dir(file), 0o755)))
	sparse := s.TempDir() // Most bytes are preallocated zeros, which tar would keep.
	tool(s.bed, "cp", "--archive", "--sparse=always", s.dir+"/.", sparse)
	s.tar(sparse, "--create", "--file", file+".new", "--sparse", "--format=posix", "--sort=name", "--owner=0", "--group=0",
		"--anchored", "--no-wildcards-match-slash", "--exclude=./*/log", "--exclude=./*/run", "--exclude=./model/state-*", "--exclude=./got",
		"--exclude=./*/data/gateway/*", ".") // The gateway's scratch files are large, and are never read again.
	s.must(os.Rename(file+".new", file))
}

// unpackSite returns a stored site with this version's programs, and starts nothing.
func unpackSite(t *testing.T, version, file string) *storedSite {
	t.Helper()
	b := &bed{T: t, ctx: accepting(t), seed: newSeed(t)}
	s := &storedSite{upgrade: &upgrade{b, binDir}, version: version}
	notes, err := exec.Command("tar", "--extract", "--xz", "--to-stdout", "--file", file, "./notes.json").Output()
	b.must(err)
	b.must(json.Unmarshal(notes, &s.notes))
	b.dir, b.disks = s.notes.Dir, s.notes.Disks
	b.rng, b.work = mathrand.New(mathrand.NewPCG(b.seed, 0)), oracle.NewWorkload(b.seed, b.disks, oracle.DefaultMix())
	s.claimFolder()
	s.keepStateInFolder()
	s.tar(s.dir, "--extract", "--file", file, "--no-same-owner", "--preserve-permissions", "--warning=no-timestamp")

	o := site.Options{BinDir: binDir, Dir: b.dir, Group: groupName, Loopback: s.notes.Loopback}
	var disks []oracle.Disk
	for _, d := range b.disks {
		image := filepath.Join(b.dir, d.Name)
		o.Disks, disks = append(o.Disks, site.Disk{Name: d.Name, Path: image}), append(disks, oracle.Disk{Disk: d, Base: image + ".base"})
	}
	b.site, err = site.Again(o, s.notes.Ports)
	b.must(err)
	t.Cleanup(b.end)
	s.enterInodes()
	s.loadModel(disks)
	return s
}

// claimFolder empties the site's folder, after waiting for other test processes that use it.
func (s *storedSite) claimFolder() {
	lock, err := os.Open(s.dir + ".lock") // Another user may own it.
	if errors.Is(err, os.ErrNotExist) {
		lock, err = os.Create(s.dir + ".lock")
	}
	s.must(err)
	s.Cleanup(func() { lock.Close() })
	s.must(unix.Flock(int(lock.Fd()), unix.LOCK_EX))
	s.must(errors.Join(os.RemoveAll(s.dir), os.Mkdir(s.dir, 0o700)))
	s.Cleanup(func() { os.RemoveAll(s.dir) })
}

// enterInodes makes the host take the unpacked images for its own. It would otherwise distrust
// them and its journal, as it must after a restore from a backup.
func (s *storedSite) enterInodes() {
	withField := func(text []byte, name string, value any) []byte {
		var fields map[string]json.RawMessage
		s.must(json.Unmarshal(text, &fields))
		var err error
		fields[name], err = json.Marshal(value)
		s.must(err)
		text, err = json.Marshal(fields)
		s.must(err)
		return text
	}
	images := map[redoubt.DiskID]any{}
	for i, d := range s.disks {
		path, trace := s.site.Disks[i].Path, make([]byte, 256)
		var st unix.Stat_t
		s.must(unix.Stat(path, &st))
		images[d.ID] = map[string]uint64{"inode": st.Ino}
		if n, err := unix.Getxattr(path, "user.redoubt", trace); err == nil {
			s.must(unix.Setxattr(path, "user.redoubt", withField(trace[:n], "inode", st.Ino), 0))
		}
	}
	path := filepath.Join(s.site.Source.Dir, "data", "groups", groupName, "group.json")
	s.must(os.WriteFile(path, withField(s.readFile(path), "images", images), 0o600))
}

// loadModel records the stored changes in a new model.
func (s *storedSite) loadModel(disks []oracle.Disk) {
	var err error
	s.model, err = oracle.New(filepath.Join(s.TempDir(), "model"), disks)
	s.must(err)
	s.Cleanup(func() { s.model.Close() })
	for i, stored := range s.notes.Epochs {
		epoch, lsns := redoubt.Epoch(i+1), stored.LSNs
		if epoch > 1 {
			s.must(s.model.Fork(epoch, stored.Fork))
		}
		log, err := os.Open(filepath.Join(s.dir, "model", fmt.Sprint("epoch-", epoch)))
		s.must(err)
		err = oracle.ReadLog(log, func(c oracle.Change, data []byte) error {
			_, err := s.model.Anchor(epoch, lsns[0]-1)
			lsns = lsns[1:]
			return errors.Join(err, s.model.Record(epoch, c, data))
		})
		s.must(errors.Join(err, log.Close()))
		_, err = s.model.Anchor(epoch, stored.Head)
		s.must(err)
	}
	s.state, err = s.model.State()
	s.must(err)
}

// startTargets starts the nodes without the host.
func (s *storedSite) startTargets() {
	s.Helper()
	for _, n := range s.site.Targets {
		s.must(n.Start())
	}
	for _, n := range s.site.Targets {
		s.whole(n)
	}
}

// continueReplication starts the host, compares its disks, and checks that its stored writes and
// new ones become recovery points without a resynchronisation.
func (s *storedSite) continueReplication() {
	s.Helper()
	stored := s.head()
	s.must(s.site.Source.Start())
	s.serving()
	s.judgeSource()
	s.serve(s.sourceGroup())
	s.committed(stored.LSN)
	s.judgePoint(s.site.Targets[1], stored)
	s.change(30)
	s.judgePoint(s.site.Targets[2], s.safe())
	s.writable(1)
}
