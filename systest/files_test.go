package systest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// A file that was synced is in the point, although Linux has it only in the journal of the
// mounted file system. That journal is so small that it goes round.
func TestFilesOfAMountedFileSystem(t *testing.T) {
	if err := site.CanMount(); err != nil {
		t.Skipf("no file system on an NBD export here: %v", err)
	}
	b := newFSBed(t, fileSystem{kind: "ext4", options: "noinit_itable", make: []string{"mkfs.ext4", "-qF", "-b1024", "-Jsize=1"}}, 0)
	b.mountIt()
	b.linked(groupName)
	text := func(i int) string { return strings.Repeat(fmt.Sprintln(i), i*7) }
	const files, each = 1100, 100
	for i := range files + 1 {
		f, err := os.Create(filepath.Join(b.mount, fmt.Sprint(i)))
		b.must(err)
		if i%5 == 0 {
			_, err = f.WriteString(text(i))
			err = errors.Join(err, f.Sync())
		}
		b.must(errors.Join(err, f.Close()))
		if i%each == 0 {
			b.atHost("bookmark", groupName, fmt.Sprint("after", i))
		}
	}
	b.must(os.Rename(filepath.Join(b.mount, "100"), filepath.Join(b.mount, "\x1b[2J")))
	b.unmount()
	b.linked(groupName)

	n, to := b.site.Targets[0], filepath.Join(b.dir, "restored")
	for i := 0; i <= files; i += each {
		var listed adminv1.ListFilesResponse
		at := fmt.Sprint("--at=bookmark:after", i)
		b.must(b.site.Call(b.ctx, n, &listed, "files", "ls", groupName, "/a", at))
		b.must(b.site.Call(b.ctx, n, nil, "files", "get", groupName, fmt.Sprint("/a/", i), at, "--to", to, "--force"))
		if got, err := os.ReadFile(to); err != nil || string(got) != text(i) || len(listed.Entries) != i+2 { // with 0 and lost+found
			t.Errorf("%s: %d entries, %d bytes, %v", at, len(listed.Entries), len(got), err)
		}
	}
	if out, err := b.site.Run(b.ctx, "--socket", n.AdminSocket(), "files", "ls", groupName, "a"); err != nil || !strings.Contains(out, `"\x1b[2J"`) {
		t.Errorf("a name that would clear the terminal: %.300q, %v", out, err)
	}
	b.refusal(n, "choose an earlier recovery point", "files", "get", groupName, "/a/100", "--to", to)
	b.refusal(n, "already exists", "files", "get", groupName, "/a/200", "--to", to)
	b.refusal(n, "a file of another type already exists", "files", "get", groupName, "/a/lost+found", "--to", to, "--force")
	b.refusal(n, "must begin with a volume", "files", "ls", groupName, "/etc")
}
