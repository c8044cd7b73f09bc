package systest

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/encoding/protojson"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
)

func TestVersionsOnExt4(t *testing.T) { testVersions(t, fileSystems[0]) }

func TestVersionsOnXFS(t *testing.T) {
	useGuestKernel(t)
	testVersions(t, fileSystems[1])
}

// versionsBed changes a file in a tree on a mounted file system, and records what it held.
type versionsBed struct {
	*fsBed
	tree, file string
	history    []restedState
}

type restedState struct {
	change, content string
	begin, end      time.Time // of the change
	slow            bool      // it took so long that a part of it may count as a version
}

const absent = "absent"

// testVersions changes a file in every way, in a random order, while another program syncs. It then deletes
// the file's tree. A slow machine only lengthens the pauses, or makes a change slow, which is recorded.
func testVersions(t *testing.T, k fileSystem) {
	if err := site.CanMount(); err != nil {
		t.Skipf("no file system on an NBD export here: %v", err)
	}
	b := &versionsBed{fsBed: newFSBed(t, k, newSeed(t))}
	b.Logf("seed %d (-judge.seed)", b.seed)
	b.mountIt()
	b.tree = filepath.Join(b.mount, "tree")
	b.file = filepath.Join(b.tree, "file")
	for i := range 20 {
		dir := filepath.Join(b.tree, fmt.Sprint("dir", i%4), "sub")
		b.must(os.MkdirAll(dir, 0o755))
		b.must(os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), b.random(100), 0o644))
	}
	b.change("create", func() { b.must(os.WriteFile(b.file, b.random(20000), 0o644)) })
	b.linked(groupName) // There are no points before the first copy is complete.
	b.atHost("bookmark", groupName, "start")
	b.linked(groupName)
	stop := b.syncMeanwhile()
	defer stop()
	b.rest()

	changes := b.changes()
	for round := range rounds(1) {
		names := slices.Sorted(maps.Keys(changes))
		b.rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		for _, name := range names {
			if name != "delete" || round == 0 { // A file that lives only between two deletions may be missed.
				changes[name]()
			}
		}
	}
	want := b.contents(b.tree)
	b.change("delete the tree", func() {
		entries, err := os.ReadDir(b.tree)
		b.must(err)
		for _, i := range b.rng.Perm(len(entries)) {
			b.must(os.RemoveAll(filepath.Join(b.tree, entries[i].Name())))
			b.syncAll()
			time.Sleep(time.Duration(b.rng.Int64N(int64(2 * guestfs.RestTime))))
		}
		b.must(os.Remove(b.tree))
	})
	stop()
	b.atHost("bookmark", groupName, "end")
	b.linked(groupName)

	b.judgeFile()
	for i, s := range b.history[1:] {
		// The search for the start of a deletion has limits on pauses, and on the life of a temporary file.
		if s.end.Sub(b.history[i].begin) > 15*time.Second || s.change == "rename" && s.slow {
			t.Logf("the tree is not judged, because the change %q was too slow", s.change)
			return
		}
	}
	b.judgeTree(want)
}

func (b *versionsBed) random(n int) []byte {
	data := make([]byte, n)
	for i := range data {
		data[i] = byte(b.rng.Uint32())
	}
	return data
}

// changes returns the ways to change the file. Those with several writes sync after each.
func (b *versionsBed) changes() map[string]func() {
	write := func(name string, flags int, off int64, parts ...[]byte) {
		f, err := os.OpenFile(name, os.O_WRONLY|flags, 0o644)
		b.must(err)
		_, err = f.Seek(off, 0)
		b.must(err)
		for _, data := range parts {
			_, err := f.Write(data)
			b.must(errors.Join(err, unix.Fdatasync(int(f.Fd()))))
		}
		b.must(f.Close())
	}
	two := func() [][]byte { return [][]byte{b.random(1 + b.rng.IntN(6000)), b.random(5000)} }
	all := map[string]func(){}
	for name, fn := range map[string]func(){
		"overwrite": func() { write(b.file, 0, 0, b.random(50), b.random(50)) },
		"append":    func() { write(b.file, os.O_APPEND, 0, two()...) },
		"rewrite":   func() { write(b.file, os.O_TRUNC, 0, two()...) },
		"truncate":  func() { b.must(os.Truncate(b.file, 200+b.rng.Int64N(3000))) },
		"rename": func() {
			write(b.file+".new", os.O_CREATE, 0, two()...)
			b.must(os.Rename(b.file+".new", b.file))
		},
		"map": func() {
			f, err := os.OpenFile(b.file, os.O_RDWR, 0)
			b.must(err)
			mapped, err := unix.Mmap(int(f.Fd()), 0, 200, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			b.must(err)
			for half := range slices.Chunk(mapped, 100) {
				copy(half, b.random(100))
				b.must(unix.Msync(mapped, unix.MS_SYNC))
			}
			b.must(errors.Join(unix.Munmap(mapped), f.Close()))
		},
	} {
		all[name] = func() { b.change(name, fn); b.rest() }
	}
	all["delete"] = func() {
		b.change("delete", func() { b.must(os.Remove(b.file)) })
		b.rest()
		// The other program's syncs put the new file on the disk without its content.
		begin := time.Now()
		b.must(os.WriteFile(b.file, b.random(300), 0o644))
		slow := time.Since(begin) > guestfs.RestTime/2
		b.rest()
		b.change("create without a sync", func() {})
		s := &b.history[len(b.history)-1]
		s.begin, s.slow = begin, s.slow || slow || s.end.Sub(begin) > guestfs.WritebackTime
		b.rest()
	}
	return all
}

// change runs fn, syncs, and records the file's content.
func (b *versionsBed) change(name string, fn func()) {
	begin := time.Now()
	fn()
	b.syncAll()
	b.history = append(b.history, restedState{name, b.content(b.file), begin, time.Now(), time.Since(begin) >= guestfs.RestTime})
}

func (b *versionsBed) rest() { time.Sleep(guestfs.RestTime * 5 / 4) }

func (b *versionsBed) syncAll() {
	dir, err := os.Open(b.mount)
	b.must(err)
	b.must(errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close()))
}

// syncMeanwhile appends to another file and syncs it, like a database, until stop is called.
func (b *versionsBed) syncMeanwhile() (stop func()) {
	f, err := os.OpenFile(filepath.Join(b.mount, "log"), os.O_WRONLY|os.O_CREATE|os.O_SYNC, 0o644)
	b.must(err)
	done := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(100 * time.Millisecond):
			}
			if _, err := f.WriteString("entry\n"); err != nil {
				b.Error(err)
				return
			}
		}
	})
	return sync.OnceFunc(func() { close(done); writer.Wait(); _ = f.Close() })
}

func (b *versionsBed) content(name string) string {
	data, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return absent
	}
	b.must(err)
	return fmt.Sprintf("%d bytes, %.8x", len(data), sha256.Sum256(data))
}

func (b *versionsBed) contents(tree string) map[string]string {
	all := map[string]string{}
	b.must(fs.WalkDir(os.DirFS(tree), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			all[name] = b.content(filepath.Join(tree, name))
		}
		return err
	}))
	return all
}

func (b *versionsBed) atNode(args ...string) string {
	b.Helper()
	out, err := b.site.Run(b.ctx, append([]string{"--socket", b.site.Targets[0].AdminSocket(), "--json"}, args...)...)
	b.must(err)
	return out
}

func (b *versionsBed) search(args ...string) *adminv1.ListFileVersionsResponse {
	var r adminv1.ListFileVersionsResponse
	b.must(protojson.Unmarshal([]byte(b.atNode(append([]string{"files"}, args...)...)), &r))
	return &r
}

// treeAt returns the files of the tree in a point. For XFS it mounts a copy of the disk, because
// libguestfs would start again for each point.
func (b *versionsBed) treeAt(point string) map[string]string {
	dir := b.TempDir()
	if b.fs.kind == "ext4" {
		b.atNode("files", "get", groupName, "/a/tree", "-r", "--at", point, "--to", dir+"/tree")
		return b.contents(dir + "/tree")
	}
	b.atNode("export", groupName+"/a", "--at", point, "--to", dir+"/image")
	b.must(os.Mkdir(dir+"/fs", 0o700))
	tool(b.bed, "mount", "-o", "loop,nouuid", dir+"/image", dir+"/fs")
	defer func() { tool(b.bed, "umount", dir+"/fs"); b.must(os.Remove(dir + "/image")) }()
	return b.contents(dir + "/fs/tree")
}

func (b *versionsBed) judgeFile() {
	found := b.search("versions", groupName, "/a/tree/file", "--since=bookmark:start", "--samples="+fmt.Sprint(32*rounds(1)))
	missing, excused := b.history, 0
	for _, v := range found.Versions {
		content := absent
		if v.Entry != nil {
			content = b.treeAt(v.Point)["file"]
		}
		if len(missing) > 0 && missing[0].content == content {
			missing = missing[1:]
			continue
		}
		since := v.FirstTime.AsTime()
		explained := slices.ContainsFunc(b.history, func(s restedState) bool {
			return s.slow && since.After(s.begin) && since.Before(s.end) || !found.Exact && s.content == content
		})
		if excused++; !explained && (found.Exact || !v.Unsettled) {
			b.Errorf("the version at %s (%s) is not the next state in which the file rested", v.Point, content)
		}
	}
	if len(missing) > 0 && found.Exact {
		b.Errorf("the state after %q (%s) is not listed", missing[0].change, missing[0].content)
	}
	b.Logf("%d states, %d versions, %d of them from slow changes; examined %d of %d points, exact: %t", len(b.history), len(found.Versions), excused, found.Examined, found.Points, found.Exact)
	if b.Failed() {
		b.Logf("recorded: %+v\nlisted: %v", b.history, found)
	}
}

func (b *versionsBed) judgeTree(want map[string]string) {
	judge := func(command string, got map[string]string) {
		if !maps.Equal(got, want) {
			b.Errorf("%s: the deleted tree has\n%v, want\n%v", command, got, want)
		}
	}
	b.atHost("files", "restore", groupName, b.tree)
	judge("restore", b.contents(b.tree))
	if b.fs.kind != "ext4" { // The other commands use the same search, which is slow with libguestfs.
		return
	}
	versions := b.search("versions", groupName, "/a/tree", "--since=bookmark:start", "--until=bookmark:end").Versions
	judge("versions", b.treeAt(versions[len(versions)-2].Point))
	deleted := b.search("find", groupName, "/a", "TRE", "--deleted", "--since=bookmark:start", "--at=bookmark:end").Deleted
	if len(deleted) != 1 {
		b.Fatalf("deleted: %v", deleted)
	}
	judge("find", b.treeAt(deleted[0].Point))
}
