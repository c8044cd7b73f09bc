package groups

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOneCopyMendsTheOther(t *testing.T) {
	b := newBed(t)
	b.create("a")
	old, _ := os.ReadFile(b.r.store.main)
	b.create("b")
	for _, path := range []string{b.r.store.main, b.r.store.spare} {
		for _, content := range [][]byte{nil, {}, old, bytes.Replace(old, []byte(`"serial": `), []byte(`"serial": 99`), 1)} {
			if b.must(os.Remove(path)); content != nil {
				b.must(os.WriteFile(path, content, 0o600))
			}
			b.restart()
			if s, err := read(path); err != nil || len(s.Groups) != 2 || len(b.r.Host().Groups()) != 2 {
				t.Fatalf("%s with %q: %v, %v", path, content, s, err)
			}
		}
	}
}

func TestALostListIsMissed(t *testing.T) {
	b := newBed(t)
	b.must(b.r.Trouble())
	b.must(os.WriteFile(b.dir+"/fstab", []byte("UUID=1 "+b.dir+"/data ext4 nofail 0 2\n"), 0o600))
	b.says(b.r.Trouble(), "it is not mounted")
	b.must(os.Remove(b.dir + "/fstab"))
	s := b.create("a")
	b.must(os.Remove(b.r.store.spare))
	for content, why := range map[string]string{"rubbish": "backup", "redoubt-groups 2 0\n": "newer version of redoubtd"} {
		b.must(os.WriteFile(b.r.store.main, []byte(content), 0o600))
		b.restart()
		_, err := b.r.Create(t.Context(), Adoption{}, s)
		b.says(err, why)
		b.says(b.r.Trouble(), why)
		b.says(b.check(), why)
	}
	b.must(os.Remove(b.r.store.main))
	b.restart()
	b.says(b.r.Trouble(), "groups/a")
	b.ok(b.r.Create(t.Context(), Adoption{}, s))
	b.must(b.r.Trouble())
}

func TestGroupsWaitForTheirDataDir(t *testing.T) {
	b := newBed(t)
	s := b.create("a")
	b.stop()
	_ = unix.Removexattr(s.Disks[0].Path, "user.redoubt") // as on a file system that bears no marks
	data := b.dir + "/data"
	b.must(errors.Join(os.Rename(data, data+".away"), os.Mkdir(data, 0o700)))
	b.restart()
	b.says(b.r.InForce()[0].Err, "right directory and is mounted")
	b.must(unix.Renameat2(unix.AT_FDCWD, data+".away", unix.AT_FDCWD, data, unix.RENAME_EXCHANGE))
	b.until("the group", func() bool { return b.r.InForce()[0].Err == nil })
	b.must(b.set("a", "memory=32MiB"))
}

func FuzzDecode(f *testing.F) {
	seed, _ := stored{3, []record{{Spec: Spec{Name: "g", Disks: []Disk{{"d", "/d", "raw", 0}}, Settings: pairs("lease=1m")}, Purge: true}}}.encode()
	f.Add(seed)
	f.Add(seed[:40])
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := decode(b)
		if err != nil {
			return
		}
		b, _ = s.encode()
		if again, err := decode(b); err != nil || again.Serial != s.Serial || len(again.Groups) != len(s.Groups) {
			t.Fatalf("%+v became %+v: %v", s, again, err)
		}
	})
}
