package filerestore

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

// planBed has the directories "point" and "live", which a script fills.
type planBed struct {
	*testing.T
	dir *os.File
}

func newPlanBed(t *testing.T, script string) planBed {
	dir, err := os.Open(t.TempDir())
	b := planBed{t, dir}
	b.must(err)
	t.Cleanup(func() { b.must(dir.Close()) })
	b.sh("mkdir point live; " + script)
	return b
}

func (b planBed) must(errs ...error) {
	b.Helper()
	if err := errors.Join(errs...); err != nil {
		b.Fatal(err)
	}
}

func (b planBed) sh(script string) {
	b.Helper()
	c := exec.Command("sh", "-ec", script)
	c.Dir = b.dir.Name()
	if out, err := c.CombinedOutput(); err != nil {
		b.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// plan compares the directories. The listing of the point ends with the given items.
func (b planBed) plan(remove bool, more ...*filetree.Item) *Plan {
	b.Helper()
	p := &Plan{Options: filetree.Options{Replace: true, InPlace: true}, Dir: b.dir, Delete: remove}
	b.must(p.Compare("live", func(yield func(*filetree.Item, error) bool) {
		filetree.Live(b.dir, "point")(yield)
		for _, i := range more {
			yield(i, nil)
		}
	}))
	return p
}

func (b planBed) refused(p *Plan, want string) {
	b.Helper()
	if _, err := p.Check("live"); !errors.Is(err, redoubt.ErrState) || !strings.Contains(err.Error(), want) {
		b.Errorf("the check returns %v, want a refusal with %q", err, want)
	}
}

func (b planBed) accepted(p *Plan) {
	b.Helper()
	_, err := p.Check("live")
	b.must(err)
}

// hold starts a process that has a file open, and returns its ID.
func (b planBed) hold(name string) int {
	f, err := os.Open(filepath.Join(b.dir.Name(), name))
	b.must(err)
	c := exec.Command("sleep", "3600")
	c.Stdin = f
	b.must(c.Start(), f.Close())
	b.Cleanup(func() { _, _ = c.Process.Kill(), c.Wait() })
	return c.Process.Pid
}

func TestDeleteRemovesOnlyWhatThePointLacks(t *testing.T) {
	b := newPlanBed(t, `mkdir -p outside point/lost+found point/was live/new/deep live/lost+found; ln -s ../outside live/link; ln -s ../outside live/was
		touch outside/file point/both live/both live/new/deep/file live/new.txt live/lost+found/found`)
	b.must(unix.Mknod(b.dir.Name()+"/live/socket", unix.S_IFSOCK|0o600, 0))
	p := b.plan(false)
	if warnings, err := p.Finish("live"); err != nil || !strings.Contains(fmt.Sprint(warnings), "new.txt") {
		t.Errorf("without --delete: %q, %v", warnings, err)
	}
	b.sh("test -e live/new.txt")
	p = b.plan(true)
	b.accepted(p)
	_, err := p.Finish("live")
	b.must(err)
	b.sh(`test "$(find live outside | LC_ALL=C sort | xargs)" = "live live/both live/lost+found live/lost+found/found live/socket live/was outside outside/file"`)
}

func TestDeleteSparesWhatChangedAfterTheComparison(t *testing.T) {
	b := newPlanBed(t, `mkdir live/grows live/moves; touch live/moves/file live/swapped other`)
	p := b.plan(true)
	b.sh(`touch live/grows/late; mv live/moves outside; ln -s ../outside live/moves; mv other live/swapped`)
	if _, err := p.Finish("live"); err == nil {
		t.Error("the removal counts as complete")
	}
	b.sh(`ls live/grows/late outside/file live/swapped`)
}

func TestDeleteNeedsACompleteComparison(t *testing.T) {
	b := newPlanBed(t, `touch live/unlisted`)
	b.refused(b.plan(true, &filetree.Item{TreeEntry: &adminv1.TreeEntry{Path: []byte(".")}, Problem: "bad checksum"}), "bad checksum")
	b.sh(`touch point/name; mkdir live/name`)
	b.refused(b.plan(true), "another type")
	b.accepted(b.plan(false))
	b.sh(`rmdir live/name; touch live/name; chmod u+s point/name`)
	b.refused(b.plan(true), "--trust")
	if err := b.plan(false).Incomplete("live"); !errors.Is(err, redoubt.ErrExists) {
		t.Errorf("a dry run that keeps a privileged program: %v", err)
	}
	b.sh(`rm point/name; mkdir live/mounted`)
	if mounted := b.dir.Name() + "/live/mounted"; unix.Mount("tmpfs", mounted, "tmpfs", 0, "size=1m") == nil { // Only root may.
		defer func() { b.must(unix.Unmount(mounted, unix.MNT_DETACH)) }()
		b.refused(b.plan(true), "mounted")
	}
}

func TestFilesInUseAreRefused(t *testing.T) {
	b := newPlanBed(t, `touch point/table live/table live/log`)
	late, replacing := b.plan(true), b.plan(false)
	logger := b.hold("live/log")
	b.refused(b.plan(true), fmt.Sprintf("(process %d)", logger))
	if _, err := late.Finish("live"); !errors.Is(err, redoubt.ErrState) {
		t.Errorf("removing a file that was opened during the restore: %v", err)
	}
	b.sh(`test -e live/log; ln live/table alias`)
	server := fmt.Sprintf("(process %d)", b.hold("alias"))
	p := b.plan(false)
	b.refused(p, server)
	p.AllowOpen = true
	b.accepted(p)
	b.sh(`rm alias live/table`)
	if warnings, err := replacing.Finish("live"); err != nil || !strings.Contains(fmt.Sprint(warnings), server) {
		t.Errorf("after replacing an open file: %q, %v", warnings, err)
	}
}

func TestProgramsAndMappedFilesAreInUse(t *testing.T) {
	b := newPlanBed(t, `echo data >live/mapped`)
	f, err := os.Open(b.dir.Name() + "/live/mapped")
	b.must(err)
	mapped, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_READ, unix.MAP_SHARED)
	b.must(err, f.Close())
	defer func() { b.must(unix.Munmap(mapped)) }()
	o := &openFiles{users: map[fileID][]string{}, deleted: map[fileID]bool{}}
	o.addProcess("self")
	for _, name := range []string{f.Name(), "/proc/self/exe"} {
		var is unix.Stat_t
		if b.must(unix.Stat(name, &is)); len(o.users[fileID{is.Dev, is.Ino}]) != 1 {
			t.Errorf("%s is not in use", name)
		}
	}
}

func TestLogOfTheCurrentDatabaseIsRefused(t *testing.T) {
	b := newPlanBed(t, `head -c 4096 /dev/zero | tee point/db live/db >point/sales; echo text >live/sales-journal; printf '\067\177\006\202' >live/db-wal`)
	b.refused(b.plan(false), `/db-wal"; nothing`)
	b.accepted(b.plan(true))
	if warnings := b.plan(true).Interrupted(); !strings.Contains(fmt.Sprint(warnings), "db-wal") {
		t.Errorf("after a failed extraction: %q", warnings)
	}
	single := &Plan{Options: filetree.Options{Replace: true}, Dir: b.dir}
	single.AddDatabase("live/sales", 4096, nil)
	single.AddDatabase("live/db", 4096, []string{"-wal"})
	b.accepted(single)
	single.AddDatabase("live/db", 4096, nil)
	b.refused(single, "db-wal")
}

func TestPartsOfADataDirectoryAreNamed(t *testing.T) {
	for _, c := range []struct{ top, files, want string }{
		{"/d/pg/base/5/16384", ".", "PostgreSQL"},
		{"/d/pg/global/pg_control", ".", "PostgreSQL"},
		{"/d/pg/base", "5/16384_fsm", "PostgreSQL"},
		{"/d/pg", "base/5/16384 global/pg_control", ""},
		{"/d/mysql/shop", "orders.frm orders.ibd", "MariaDB"},
		{"/d/mysql/ibdata1", ".", "MariaDB"},
		{"/d/mysql", "ibdata1 shop/orders.ibd", ""},
		{"/d/photos/2026/12", ".", ""},
	} {
		i := &Inspector{Source: Source{Path: c.top}}
		i.inspect(".", &adminv1.TreeEntry{Mode: unix.S_IFDIR})
		for name := range strings.FieldsSeq(c.files) {
			i.inspect(name, &adminv1.TreeEntry{Mode: unix.S_IFREG, Size: 1})
		}
		got := i.Warnings(t.Context())
		if slices.ContainsFunc(got, func(w string) bool { return strings.Contains(w, c.want) }) != (c.want != "") {
			t.Errorf("%s with %s: %q", c.top, c.files, got)
		}
	}
}
