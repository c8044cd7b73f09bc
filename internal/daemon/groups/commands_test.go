package groups

import (
	"bytes"
	"net"
	"os"
	"reflect"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestProtectAddsWhatIsLacking(t *testing.T) {
	b := newBed(t)
	s := b.spec("data")
	s.Name = ""
	first := b.ok(b.r.Protect(t.Context(), Adoption{}, s))
	if !first.Changed {
		t.Error("a new group is reported as unchanged")
	}
	first.Changed = false
	c, serial := b.dial("h", "data"), b.r.serial
	b.must(os.Symlink(s.Disks[0].Path, b.dir+"/link"))
	s.Disks[0].Path, s.Settings["journal.segment"] = b.dir+"/link", "1024KiB"
	if again := b.ok(b.r.Protect(t.Context(), Adoption{}, s)); !reflect.DeepEqual(first, again) || b.r.serial != serial {
		t.Fatalf("the same again has changed it: %+v", again)
	}
	b.ok(b.r.Protect(t.Context(), Adoption{}, Spec{Disks: []Disk{b.image(" data ")}, Labels: pairs("tier=gold")}))
	b.fill(c, 1)
	b.fill(b.dial("h", "data-2"), 1)
	b.restart()
	got := make([]byte, len(sevens))
	if _, err := b.dial("h", "data-2").ReadAt(got, 0); err != nil || !bytes.Equal(got, sevens) || b.r.InForce()[0].Labels["tier"] != "gold" {
		t.Fatalf("after a restart: %v, %+v", err, b.r.InForce())
	}
}

func TestARefusalLeavesNothingBehind(t *testing.T) {
	b := newBed(t)
	a := b.create("a")
	port, err := net.Listen("tcp", "127.0.0.1:0")
	b.must(err)
	defer port.Close()
	good, qcow, inside := b.image("good"), b.image("qcow"), b.image("data/groups/inside")
	b.must(os.WriteFile(qcow.Path, append([]byte("QFI\xfb\x00\x00\x00\x03"), make([]byte, 504)...), 0o600))
	b.must(os.Link(a.Disks[0].Path, b.dir+"/link"))
	files, groups := b.files(), b.r.InForce()
	for why, s := range map[string]Spec{
		"no such file":          {Disks: []Disk{{Path: b.dir + "/typo"}}},
		"is a relative path":    {Disks: []Disk{{Path: "x.img"}}},
		"qemu-img convert":      {Disks: []Disk{qcow}},
		"that redoubtd manages": {Disks: []Disk{inside}},
		"belongs to group a":    {Disks: []Disk{{Name: "x", Path: b.dir + "/link"}}},
		"labels.a b":            {Labels: pairs("a b=c")},
		"did you mean":          {Settings: pairs("memry=1GiB")},
		"out of range":          {Settings: pairs("memory=1")},
		"journal.dir":           {Settings: pairs("journal.dir=" + b.dir + "/spare")},
		"already in use":        {Settings: pairs("memory=32MiB", "nbd.listen="+port.Addr().String())},
		"loopback":              {Settings: pairs("nbd.listen=0.0.0.0:0")},
	} {
		s.Disks = append([]Disk{good}, s.Disks...)
		for _, s.Name = range []string{"a", "new"} {
			_, err := b.r.Protect(t.Context(), Adoption{}, s)
			b.says(err, why)
			_, unmarked := unix.Getxattr(good.Path, "user.redoubt", nil)
			if !slices.Equal(files, b.files()) || !reflect.DeepEqual(groups, b.r.InForce()) || unmarked == nil || b.served("a").Status().Images.MemoryLimit != 256<<20 {
				t.Fatalf("%s, group %s: left %v, %+v", why, s.Name, b.files(), b.r.InForce())
			}
		}
	}
	for name, why := range map[string]string{"a": "exists", "admin": "admin or metrics socket", "..": "not valid", "": "missing"} {
		_, err := b.r.Create(t.Context(), Adoption{}, Spec{Name: name, Disks: []Disk{good}})
		b.says(err, why)
	}
	b.ok(b.r.Create(t.Context(), Adoption{}, Spec{Name: "new", Disks: []Disk{good}}))
}

func TestDeleteLeavesTheImageWithEveryWrite(t *testing.T) {
	b := newBed(t)
	s := b.create("g", "journal.dir="+b.dir+"/fast")
	b.must(os.WriteFile(b.dir+"/fast/notes", nil, 0o600))
	_, err := b.r.Change(Change{Spec: Spec{Name: "g"}, Unset: []string{"journal.dir"}})
	b.says(err, "cannot be changed after the journal is created")
	_, _, err = b.r.Delete(t.Context(), "g", "me", false)
	b.says(err, "unreplicated")
	c := b.dial("g", "g")
	b.must(c.Flush())
	_, _, err = b.r.Delete(t.Context(), "g", "me", false)
	b.says(err, "clients are connected")
	b.fill(c, 1)
	_, left, err := b.r.Delete(t.Context(), "g", "me", true)
	b.must(err)
	image, _ := os.ReadFile(s.Disks[0].Path)
	rest, _ := os.ReadDir(b.dir + "/fast")
	run, _ := os.ReadDir(b.dir + "/run")
	if !bytes.Equal(image, sevens) || left.Told || left.Unapplied != nil || len(rest) != 1 || len(run) != 1 || run[0].Name() != "g.clients" {
		t.Fatalf("%+v; the journal's folder has %v, run_dir %v", left, rest, run)
	}
	if b.restart(); len(b.r.InForce()) != 0 || b.r.Trouble() != nil {
		t.Fatal(b.r.InForce(), b.r.Trouble())
	}
	b.ok(newBed(t).r.Protect(t.Context(), Adoption{}, Spec{Disks: s.Disks})) // from another data_dir
}

func TestDeleteKeepsAJournalThatIsNeeded(t *testing.T) {
	b := newBed(t)
	s := b.create("g")
	uuid := b.served("g").Status().UUID
	b.must(os.Rename(s.Disks[0].Path, b.dir+"/away"))
	b.restart()
	b.says(b.check(), "no such file")
	_, _, err := b.r.Delete(t.Context(), "g", "me", false)
	b.says(err, "could not be opened")
	if _, left, err := b.r.Delete(t.Context(), "g", "me", true); err != nil || left.Unapplied == nil {
		t.Fatal(left, err)
	}
	b.must(os.Rename(b.dir+"/away", s.Disks[0].Path))
	if b.ok(b.r.Create(t.Context(), Adoption{}, s)); b.served("g").Status().UUID != uuid {
		t.Fatal("it is another group")
	}
}

func TestTheFileAndCommandsKeepApart(t *testing.T) {
	b := newBed(t)
	made, own := b.create("made"), b.image("own")
	for _, b.file = range []string{"{name: made, disks: [{name: d, path: " + own.Path + "}]}", "{name: f, disks: [{name: d, path: " + made.Disks[0].Path + "}]}"} {
		b.says(b.check(), "belongs to group made")
		b.restart()
		b.says(b.r.Trouble(), "belongs to group made")
		b.fill(b.dial("made", "made"), 1)
	}
	b.file = "{name: f, disks: [{name: d, path: " + own.Path + "}]}"
	b.must(b.check())
	b.restart()
	if g := b.ok(b.r.Protect(t.Context(), Adoption{}, Spec{Disks: []Disk{own}})); g.Name != "f" || g.From != FromFile {
		t.Errorf("%+v", g)
	}
	_, _, err := b.r.Delete(t.Context(), "f", "me", true)
	b.says(err, "configuration file")
	b.says(b.set("f", "memory=1GiB"), "configuration file")
}

func TestAJournalThatIsLeftKeepsItsImages(t *testing.T) {
	b := newBed(t)
	b.create("other")
	s, moved := b.create("g"), []Disk{{Name: "g", Path: b.dir + "/moved"}}
	b.must(os.Rename(s.Disks[0].Path, moved[0].Path))
	b.restart()
	_, _, err := b.r.Delete(t.Context(), "g", "me", true)
	b.must(err)
	for _, name := range []string{"other", "new"} {
		_, err := b.r.Protect(t.Context(), Adoption{}, Spec{Name: name, Disks: moved})
		b.says(err, "journal of group g")
	}
	b.must(os.RemoveAll(b.dir + "/data/groups/g"))
	b.ok(b.r.Protect(t.Context(), Adoption{}, Spec{Name: "other", Disks: moved}))
}
