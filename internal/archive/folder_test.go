package archive

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

func newFolder(t *testing.T) *Bucket {
	b, err := Connect(Config{URL: t.TempDir(), Attempts: 1})
	must(t, err)
	_, err = b.Prepare(t.Context())
	must(t, err)
	must(t, b.Probe(t.Context()))
	return b
}

// inFolderRig runs a test with an archive in a folder, and with simulated time.
func inFolderRig(t *testing.T, test func(r *rig, dir string)) {
	synctest.Test(t, func(t *testing.T) {
		b := newFolder(t)
		test(&rig{T: t, id: newIdentity(t), a: New(b, secret.NewKey())}, b.url)
	})
}

func (r *rig) writeToFolder(d *testDisk) Point {
	p, err := r.a.Write(r.Context(), r.request(d, time.Hour))
	must(r, err)
	return p
}

func TestFolderDeletesOnlyItsExpiredObjects(t *testing.T) {
	inFolderRig(t, func(r *rig, dir string) {
		d := newDisk(mib)
		d.scramble(0, mib/2)
		r.writeToFolder(d)
		d.scramble(mib/2, mib/2)
		r.writeToFolder(d)
		time.Sleep(3 * time.Hour)
		d.trim(redoubt.Extent{Len: mib / 2})
		p := r.writeToFolder(d)
		uploading, err := r.a.bucket.put(r.Context(), r.a.packPrefix()+randomHex(32), nil, p.Until)
		must(r, err)
		outside := r.TempDir()
		others := []string{filepath.Join(dir, r.a.packPrefix(), "notes.txt"), filepath.Join(outside, randomHex(16))}
		for _, path := range others {
			must(r, errors.Join(os.WriteFile(path, nil, 0o600), os.Chtimes(path, time.Time{}, time.Unix(1, 0))))
		}
		must(r, os.Symlink(outside, filepath.Join(dir, r.a.packPrefix(), randomHex(16))))
		if c := r.collect(nil); c.Points != 1 || c.DeletedBytes < mib/2 || p.Uploaded > mib/4 {
			r.Errorf("collected %+v after an upload of %d bytes", c, p.Uploaded)
		}
		must(r, os.Symlink(outside, filepath.Join(dir, "probe")))
		_, err = r.a.Collect(r.Context(), nil)
		r.fails(err, redoubt.ErrUnavailable, "probe")
		for _, path := range append(others, filepath.Join(dir, uploading.Name)) {
			_, err := os.Stat(path)
			must(r, err)
		}
		d.expect(r.T, r.a, p)
	})
}

func TestFolderMustBeMounted(t *testing.T) {
	inFolderRig(t, func(r *rig, dir string) {
		d := newDisk(mib)
		d.scramble(0, blockSize)
		p := r.writeToFolder(d)
		_, err := Keys(r.Context(), r.connect(Config{URL: filepath.Dir(dir)}), r.id)
		r.fails(err, redoubt.ErrNotFound, "archives that were found")
		r.fails(r.connect(Config{URL: newFolder(r.T).url, FolderID: r.a.bucket.backend.(*folder).id}).CheckFolder(r.Context()), redoubt.ErrUnavailable, "same folder")

		must(r, errors.Join(os.Rename(dir, dir+"-away"), os.Mkdir(dir, 0o700)))
		_, writeErr := r.a.Write(r.Context(), r.request(d, time.Hour))
		_, listErr := r.a.Points(r.Context(), "")
		_, setupErr := r.a.bucket.Prepare(r.Context())
		for _, err := range []error{writeErr, listErr, setupErr, r.a.bucket.Probe(r.Context())} {
			r.fails(err, redoubt.ErrUnavailable, "is mounted")
		}
		// A restore waits for the share. Removing the mount point shows that it has stayed empty.
		b, start := r.connect(Config{URL: dir}), time.Now()
		b.RetryFor(time.Hour, func(error) {
			if time.Since(start) > 50*time.Minute {
				must(r, errors.Join(os.Remove(dir), os.Rename(dir+"-away", dir)))
			}
		})
		d.expect(r.T, New(b, r.a.key), p)
	})
}

func TestFolderMustExistAndBeUnused(t *testing.T) {
	r, dir := &rig{T: t}, t.TempDir()
	must(t, os.MkdirAll(dir+"/keys/ssh", 0o700))
	_, err := r.connect(Config{URL: dir}).Prepare(t.Context())
	r.fails(err, redoubt.ErrState, "used for other files")
	_, err = r.connect(Config{URL: dir + "/absent"}).Prepare(t.Context())
	r.fails(err, redoubt.ErrNotFound, "exists")
}

// The simulated clock runs ahead of the file system's, as a wrong clock does of an NFS server's.
func TestFolderSurvivesAWrongClock(t *testing.T) {
	now := time.Now()
	inFolderRig(t, func(r *rig, _ string) {
		time.Sleep(time.Until(now))
		r.writeToFolder(newDisk(mib))
		time.Sleep(365 * 24 * time.Hour)
		if c := r.collect(nil); c.Deleted > 0 {
			r.Errorf("collected %+v", c)
		}
	})
}
