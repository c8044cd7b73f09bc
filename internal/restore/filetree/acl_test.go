package filetree

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func sh(t *testing.T, script string) string {
	t.Helper()
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// entryWithACL describes a new file, "original", in a new working directory.
func entryWithACL(t *testing.T, acl string) *adminv1.TreeEntry {
	t.Chdir(t.TempDir())
	sh(t, "touch original; setfacl --set "+acl+" original")
	var st unix.Stat_t
	must(t, unix.Stat("original", &st))
	e, value := entry(".", st.Mode), make([]byte, 100)
	if n, err := unix.Getxattr("original", accessACL, value); err == nil {
		e.Attributes = []*adminv1.TreeAttribute{{Name: []byte(accessACL), Value: value[:n]}}
	}
	return e
}

func TestNobodyGainsAccess(t *testing.T) {
	for _, c := range []struct{ acl, withoutACL, withoutGroup string }{
		{"u::rw,g::r,o::-", "640", "600"},
		{"u::rw,g::-,o::r", "604", "600"},
		{"u::rw,u:1001:rw,g::-,o::-", "600", "600"},
		{"u::rw,u:1001:-,g::r,o::r", "600", "600"},
		{"u::rw,g:1001:-,g::r,o::r", "640", "600"},
		{"u::rw,u:1001:rw,g::rw,m::r,o::rw", "644", "644"},
	} {
		e := entryWithACL(t, c.acl)
		e.Attributes = append(e.Attributes, &adminv1.TreeAttribute{Name: []byte("user.a=b%"), Value: []byte("\x00\n")},
			&adminv1.TreeAttribute{Name: []byte("trusted.x"), Value: []byte("x")})
		f, err := os.Create("tar")
		must(t, err)
		archive := NewTar(f, "copy")
		must(t, archive.Entry(e), archive.End(), f.Close())
		sh(t, "mkdir shared plain; setfacl -m d:u:1002:rw shared; tar --acls --xattrs -xpf tar; tar -C plain -xpf tar")
		extract(t, "shared/copy", false, false, e)
		for _, name := range []string{"copy", "shared/copy"} {
			kept, _ := unix.Getxattr(name, "user.a=b%", nil)
			privileged, _ := unix.Getxattr(name, "trusted.x", nil)
			if got := sh(t, "getfacl -c "+name); got != sh(t, "getfacl -c original") || kept != 2 || privileged > 0 {
				t.Errorf("%s: %s has %q, and attributes of %d and %d bytes", c.acl, name, got, kept, privileged)
			}
		}
		if acl := aclOf(e); acl != nil {
			acl[4] = 0x40 // Linux refuses this tag
		}
		extract(t, "shared/refused", false, false, e)
		e.Gid = 1<<32 - 1 // chown ignores this ID
		extract(t, "shared/unowned", false, false, e)
		for name, want := range map[string]string{"plain/copy": c.withoutACL, "shared/refused": c.withoutACL, "shared/unowned": c.withoutGroup} {
			if got := sh(t, "stat -c %a "+name+"; getfacl --skip-base "+name); got != want {
				t.Errorf("%s: %s has %q, want %s", c.acl, name, got, want)
			}
		}
	}
}

func TestFilesBecomePrivateIfTheirProtectionIsMissing(t *testing.T) {
	t.Chdir(t.TempDir())
	sh(t, "mkdir -m 755 open")
	extract(t, "open", false, false, entry(".", unix.S_IFDIR|0o700), entry("file", unix.S_IFREG|0o644))
	if got := sh(t, "stat -c %a open/file"); got != "600" {
		t.Errorf("the mode is %q", got)
	}
}
