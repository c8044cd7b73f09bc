package snapshot

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

func TestCutsDisturbNoOtherProgram(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		b := newBed(t, h, h.NewDisk("a", "qcow2", diskSize), h.NewDisk("b", "raw", diskSize))
		b.testLibvirtLog()
		b.testBackupResults()
		b.testQueuedBehindABackup()
		b.testBeginningBackup()
		b.testRepeatedResizes()
		b.testFailingScratchFile()
	})
}

func (b *bed) testLibvirtLog() {
	readLog := func() string {
		text, err := os.ReadFile(b.Path("/var/log/libvirt/libvirtd.log"))
		b.must(err)
		return string(text)
	}
	cutAndCheck := func() {
		before := len(readLog())
		for _, b.names = range [][]string{{"vda"}, {"vda", "vdb"}} {
			id := ""
			for range 3 {
				id = b.finish(b.cut(id))
				b.wantUnchanged(id, true)
				_, err := b.m.Interference(b.Context(), b.names)
				b.must(err)
			}
			for line := range strings.Lines(readLog()[before:]) {
				unavoidable := len(b.names) > 1 && strings.Contains(line, "nbd-server-stop") // see Limits
				if strings.Contains(line, ": error :") && !unavoidable {
					b.Errorf("with the disks %v, libvirt has logged %s", b.names, line)
				}
			}
		}
	}
	cutAndCheck()
	b.start()
	cutAndCheck()
}

// beginBackup begins another program's backup of vda.
func (b *bed) beginBackup(mode, server, file string) {
	path := filepath.Join(b.Dir, "backup.xml")
	b.must(os.WriteFile(path, fmt.Appendf(nil, `<domainbackup mode='%s'>%s<disks><disk name='vda' type='file'>%s</disk></disks></domainbackup>`, mode, server, file), 0o600))
	b.Virsh("backup-begin", b.vm, path)
}

func (b *bed) hasResult() bool {
	return !strings.Contains(b.Virsh("domjobinfo", b.vm, "--completed", "--keep-completed"), "None")
}

func (b *bed) testBackupResults() {
	for name, release := range map[string]func(){
		"read":    func() { b.Virsh("domjobinfo", b.vm, "--completed") },
		"expired": func() { b.m.results.since = time.Now().Add(-resultHold) },
	} {
		b.beginBackup("push", "", "<target file='/var/lib/libvirt/qemu/"+name+"'/>")
		b.Until("the end of the backup", func() error {
			if !b.hasResult() {
				return errors.New("it has no result")
			}
			return nil
		})
		if err := b.tryCut(); !errors.Is(err, errUnreadResult) || !b.hasResult() {
			b.Error("a cut has not left a backup's result alone:", err)
		}
		release()
		if b.finish(b.cut("")); b.hasResult() {
			b.Error("a cut has left its own result")
		}
	}
	c := b.cut("")
	if _, err := b.Try("detach-disk", b.vm, "vdb"); !strings.Contains(fmt.Sprint(err), "block job") {
		b.Error("the guide says that detach-disk fails during a cut, but it returned", err)
	}
	b.Virsh("destroy", b.vm)
	b.must(c.Close())
	if b.start(); b.hasResult() {
		b.Error("a cut has left its result after the VM stopped")
	}
}

// tryCut takes a cut and closes it.
func (b *bed) tryCut() error {
	c, err := b.m.Cut(b.Context(), "", b.names)
	if err == nil {
		b.finish(c)
	}
	return err
}

// A backup begins after the daemon's last check. The cut's job must not follow it.
func (b *bed) testQueuedBehindABackup() {
	daemon := b.daemonAt("snapshot.tracking", "")
	r := b.m.openCuts()[0]
	b.beginBackup("pull", "<server transport='unix' socket='/var/lib/libvirt/qemu/nbd'/>", "<scratch file='/var/lib/libvirt/qemu/scratch'/>")
	for !r.revoked() || !scratchEmptied(r.Disks[0].Scratch) {
		time.Sleep(guardPoll)
	}
	if _, err := os.Stat(r.dir); err != nil {
		b.Error("the scratch files have stayed until the cut was overdue")
	}
	b.Virsh("domjobabort", b.vm)
	b.must(daemon.Process.Kill())
	_ = daemon.Wait()
	b.awaitClean()
}

// A real backup begins too quickly, so the test adds one to libvirt's status file.
func (b *bed) testBeginningBackup() {
	path := b.Path("/run/libvirt/qemu/" + b.vm + ".xml")
	status, err := os.ReadFile(path)
	b.must(err)
	b.must(os.WriteFile(path, []byte(strings.Replace(string(status), "\n  <domain ", "\n  <job type='none' async='backup'/>\n  <domain ", 1)), 0o600))
	query := func(ctx context.Context) error {
		return b.m.o.Libvirt.Session(ctx, "query", b.m.o.UUID, func(s *libvirt.Session) error { return s.QMP("query-status", nil, nil) })
	}
	ctx, cancel := context.WithTimeout(b.Context(), time.Second/2)
	defer cancel()
	if query(ctx) == nil {
		b.Error("a QMP command was sent while a backup began")
	}
	b.must(os.Chtimes(path, time.Time{}, time.Now().Add(-time.Hour)))
	b.must(query(b.Context())) // the job is stuck
	b.must(os.WriteFile(path, status, 0o600))
}

func (b *bed) testRepeatedResizes() {
	b.Virsh("blockresize", b.vm, "vdb", "17M")
	d, err := b.m.inspect(b.Context(), b.names)
	b.must(err)
	b.Virsh("blockresize", b.vm, "vdb", "18M")
	if err := b.m.giveWay(b.Context(), d); !errors.Is(err, errDisksChanged) {
		b.Error("a cut has not given way to a series of resizes:", err)
	}
}

// The guard must not wait until the cut is overdue, which would also end it.
func (b *bed) testFailingScratchFile() {
	c := b.cut("")
	r := b.m.openCuts()[0]
	b.must(os.Symlink(b.T.TempDir(), r.Disks[0].Scratch+".new")) // a directory cannot be opened for writing
	b.must(os.Rename(r.Disks[0].Scratch+".new", r.Disks[0].Scratch))
	<-c.Yield()
	if !r.revoked() {
		b.Error("a cut goes on although its scratch file cannot be written")
	}
	b.must(c.Close())
	b.awaitClean()
}
