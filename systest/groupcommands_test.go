package systest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
)

// newCommandBed is newBed, with its group moved out of the file as docs/guides/disks.md says.
func newCommandBed(t *testing.T) *bed {
	b := newBed(t)
	src := b.site.Source
	t.Cleanup(func() {
		sum := sha256.Sum256([]byte(src.Name + " " + src.Dir + "/data"))
		os.Remove(fmt.Sprintf("/var/lib/redoubt-devices/%x.list", sum[:16]))
	})
	text, err := os.ReadFile(src.Config())
	b.must(err)
	text, _, _ = bytes.Cut(text, []byte("  groups:"))
	b.must(os.WriteFile(src.Config(), text, 0o600))
	b.reload()
	b.atHost("group", "create", groupName, b.dir+"/a", b.dir+"/b", "--set", "journal.segment=4MiB")
	b.linked(groupName)
	return b
}

// atHost runs a command at the source, and returns its text.
func (b *bed) atHost(args ...string) string {
	b.Helper()
	out, err := b.site.Run(b.ctx, append([]string{"--socket", b.site.Source.AdminSocket()}, args...)...)
	b.must(err)
	return out
}

// linked waits until a group of the source ships, and has nothing left to.
func (b *bed) linked(name string) (found *adminv1.Group) {
	b.Helper()
	b.wait(b.site.Source, name+" to be protected", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		for _, found = range st.Groups {
			joins := slices.ContainsFunc(found.Disks, func(d *adminv1.Disk) bool { return d.Joining != nil })
			if found.Id == name && found.State == "Protected" && !joins && found.GetLink().GetConnected() && found.GetCommitted().GetLsn() == found.GetHead().GetLsn() {
				return nil
			}
		}
		return fmt.Errorf("%v", st.Groups)
	})
	return found
}

func (b *bed) imageIs(path, hash string) {
	b.Helper()
	if f, err := os.ReadFile(path); err != nil || fmt.Sprintf("%x", sha256.Sum256(f)) != hash {
		b.Errorf("%s is not what its clients saw: %v", path, err)
	}
}

// The life of a group that no file names: changed under load, reloaded, failed over and
// back, deleted, and protected again.
func TestGroupByCommands(t *testing.T) {
	b := newCommandBed(t)
	src, tgt := b.site.Source, b.site.Targets[0]
	stop := b.scribble()
	for _, set := range []string{
		"journal.max=1GiB memory=16MiB lease=1h", "journal.on_full=block bookmark_every=168h verify.every=24h lease=30m",
		"nbd.listen=127.0.0.1:0 nbd.read_memory=1MiB", "nbd.clients=vm1", "--unset lease,bookmark_every --label tier=gold",
	} {
		b.wait(src, set, func(*adminv1.GetStatusResponse, *adminv1.Group) error { // a lease wants the link up
			return b.site.Call(b.ctx, src, nil, strings.Fields("group set g "+set)...)
		})
	}
	b.refusal(src, "first connected to the secondary site", "group", "set", groupName, "redundancy.data=1")
	c := b.image("c.img", 4<<20)
	t.Log(b.atHost("disk", "add", groupName, c.Path))
	b.put(b.source("c"), noise(b, 4096), 8192)
	b.disksAre(tgt, "a", "b", "c")
	b.atHost("disk", "remove", groupName, "b")
	b.atHost("disk", "add", groupName, "b="+b.image("other", 2<<20).Path)
	b.reload()
	b.disksAre(tgt, "a", "b", "c")
	b.refusal(src, "clients are connected", "group", "delete", groupName)
	b.must(stop())
	b.equalSites(tgt)
	shown := b.atHost("config", "show")
	t.Log(shown)
	if words := strings.Join(strings.Fields(shown), " "); !strings.Contains(words, "journal.max 1GiB command") || strings.Contains(words, " lease ") || !strings.HasPrefix(b.source("a").RemoteUri, "nbds:") {
		t.Error("the settings are not in force")
	}

	// Production goes to a point with a disk that has left since: the way back needs it.
	withC := b.shoot(src)
	b.atHost("disk", "remove", groupName, "c")
	b.disksAre(tgt, "a", "b")
	b.must(b.site.Call(b.ctx, tgt, nil, "failover", "unplanned", groupName, "--at", withC.at.String()))
	b.must(b.site.Call(b.ctx, tgt, nil, "failover", "commit", groupName))
	b.inStateAt(src, "Fenced")
	if b.atHost("group", "set", groupName, "memory=32MiB"); !b.source("a").ReadOnly {
		t.Error("a change has lifted the fence")
	}
	b.refusal(src, "has failed over", "group", "delete", groupName)
	b.refusal(src, "not the group's writer", "disk", "add", groupName, "d="+c.Path)
	b.refusal(tgt, "redoubt disk add", "reverse", groupName, "--wait")
	c = b.image("blank", 5<<20)
	b.atHost("disk", "add", groupName, "c="+c.Path)
	b.must(b.site.Call(b.ctx, tgt, nil, "reverse", groupName, "--wait"))
	b.must(b.site.Call(b.ctx, tgt, nil, "failback", groupName))
	b.matches(b.linked(groupName).Disks, withC)

	branches := &adminv1.ListBranchesResponse{}
	b.must(b.site.Call(b.ctx, src, branches, "branch", "list", groupName))
	for _, br := range branches.Branches {
		b.refusal(src, "the group has branches", "group", "delete", groupName, "--force")
		b.atHost("branch", "remove", groupName, br.Id)
	}
	b.put(b.source("a"), noise(b, 4096), 0)
	last := b.shoot(src)
	b.unused(groupName)
	t.Log(b.atHost("group", "delete", groupName))
	b.imageIs(b.dir+"/a", last.disks["a"])
	b.inStateAt(tgt, "Unprotected")
	b.opens(tgt, last)
	b.refusal(src, "earlier group of that name", "protect", b.dir+"/a", "--group", groupName)
	b.atHost("protect", b.dir+"/a")
	b.linked(src.Name)
	b.must(b.site.Call(b.ctx, tgt, nil, "group", "unprotect", groupName, "--delete-points"))
	b.wait(tgt, "the name to be free", func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		return b.site.Call(b.ctx, tgt, nil, "group", "forget", groupName)
	})
	b.atHost("protect", c.Path, "--group", groupName)
	b.linked(groupName)
}

// A client with TLS, which a reload would cut off, and a planned failover go on through changes.
func TestGroupChangesGoUnnoticed(t *testing.T) {
	b := &tlsBed{bed: newCommandBed(t)}
	src, tgt := b.site.Source, b.site.Targets[0]
	b.atHost("group", "set", groupName, "nbd.listen="+b.site.Loopback+":0", "nbd.clients=vm1")
	b.find()
	object, image := b.qemu(b.identity("client", "vm1"), "a")
	var out bytes.Buffer
	client := exec.CommandContext(b.ctx, "qemu-io", append(object, "--image-opts", image)...)
	client.Stdout, client.Stderr = &out, &out
	in, err := client.StdinPipe()
	b.must(err)
	if err := client.Start(); err != nil {
		t.Skip("qemu-io does not start: run scripts/deps.sh: ", err)
	}
	b.until(func() bool { return b.source("a").Clients > 0 })
	for _, change := range []string{"group set g nbd.clients=vm2", "protect " + b.dir + "/a --set nbd.clients=vm2"} {
		if err := b.site.Call(t.Context(), src, nil, strings.Fields(change)...); err == nil || !strings.Contains(err.Error(), "client vm1 is connected") {
			t.Fatalf("%s: %v", change, err)
		}
	}
	b.must(b.site.Call(t.Context(), src, nil, "group", "set", groupName, "nbd.clients=vm1,vm2"))
	b.atHost("protect", b.image("c", 1<<20).Path, "--group", groupName, "--set", "nbd.listen=127.0.0.2:0", "--set", "journal.max=1GiB")
	fmt.Fprintln(in, "write -f -P 7 0 4k") // it cannot have connected again: its port is gone
	if err := errors.Join(in.Close(), client.Wait()); err != nil || !strings.Contains(out.String(), "wrote 4096") {
		t.Fatalf("qemu-io: %v: %s", err, &out)
	}
	b.disksAre(tgt, "a", "b", "c")
	before := b.shoot(src)
	b.unused(groupName)

	changing, end := context.WithCancel(b.ctx)
	defer end()
	done := make(chan error, 1)
	go func() {
		var err error
		for i := 100; err == nil && changing.Err() == nil; i++ {
			err = b.site.Call(b.ctx, src, nil, "group", "set", groupName, fmt.Sprintf("memory=%dMiB", i), fmt.Sprintf("verify.every=%dm", i))
		}
		done <- err
	}()
	b.must(b.site.Call(b.ctx, tgt, nil, "failover", "planned", groupName, "--node", tgt.Name))
	b.inStateAt(src, "Fenced")
	end()
	b.must(<-done)
	b.atHost("group", "delete", groupName, "--force")
	r := &adminv1.ListExportsResponse{}
	if b.must(b.site.Call(b.ctx, tgt, r, "disk", "list")); len(r.Exports) != 1 {
		t.Fatalf("production: %v", r)
	}
	b.matches(r.Exports[0].Disks, before)
}

// unused waits until the source has seen the clients of a group go.
func (b *bed) unused(name string) {
	b.Helper()
	b.until(func() bool {
		return !slices.ContainsFunc(b.linked(name).Disks, func(d *adminv1.Disk) bool { return d.Clients > 0 })
	})
}

// The host is killed at each step of each command. It comes back with whole groups only,
// and the same command again ends as it would have.
func TestGroupCommandsAreKilled(t *testing.T) {
	b := newCommandBed(t)
	src := b.site.Source
	start := func(point string) (groups []*adminv1.Group) {
		src.Kill()
		src.Env = []string{crashpoint.Env + "=" + point}
		b.must(src.Start())
		b.wait(src, "the host", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error { groups = st.Groups; return nil })
		return groups
	}
	killed := func(args ...string) (groups int) {
		t.Helper()
		if err := b.site.Call(b.ctx, src, nil, args...); err == nil {
			t.Fatalf("%v: nobody was killed at %v", args, src.Env)
		}
		b.killed(src)
		all := start("")
		folders, _ := filepath.Glob(src.Dir + "/data/groups/[^@]*")
		if len(folders) != len(all) || slices.ContainsFunc(all, func(g *adminv1.Group) bool { return g.State == "Failed" }) {
			t.Fatalf("%v: folders %v, groups %v", args, folders, all)
		}
		return len(all)
	}
	one, two := b.image("one", 1<<20).Path, b.image("two", 1<<20).Path
	for i, at := range []struct{ create, add, remove, delete string }{
		{"groups.list.written", "groups.list.written", "source.remove.durable", "source.delete.resigned"},
		{"groups.create.opened", "source.add.configured", "source.remove.journaled", "groups.list.written"},
		{"groups.list.written:2", "source.add.durable", "groups.list.written", "source.delete.journal"},
	} {
		name := fmt.Sprint("n", i)
		protect := []string{"protect", "--group", name, "--set", "journal.segment=1MiB", one}
		start(at.create)
		killed(protect...)
		b.atHost(protect...)
		b.linked(name)
		start(at.add)
		killed("disk", "add", name, two)
		b.atHost("disk", "add", name, two)
		b.linked(name)
		start(at.remove)
		killed("disk", "remove", name, "two")
		b.atHost("disk", "add", name, two)
		start(at.delete)
		d := disk(t, b.linked(name).Disks, "two")
		b.put(d, noise(b, 4096), 0)
		hash := b.hash(d)
		b.unused(name)
		if killed("group", "delete", name) > 1 {
			b.atHost("group", "delete", name)
		}
		b.imageIs(two, hash)
	}
	b.equalSites(b.site.Targets[0])
}

// Over the network, nobody changes a group of a host that does not allow remote management.
func TestWhoMayChangeGroups(t *testing.T) {
	b := newCommandBed(t)
	operator, viewer, node := b.dir+"/operator", b.dir+"/viewer", b.site.Targets[0].Dir+"/id"
	b.must(errors.Join(b.site.Issue(b.ctx, "operator", "alice", operator), b.site.Issue(b.ctx, "viewer", "bob", viewer)))
	image := b.image("c", 1<<20).Path
	for _, c := range []struct {
		command string
		may     []string
	}{
		{"config show", []string{operator, viewer, node}},
		{"protect " + image, nil},
		{"disk add g " + image, nil},
		{"group set g hooks.scripts=" + b.dir, nil},
		{"group set g --unset hooks.mounts", nil},
		{"group set g nbd.clients=", nil},
		{"group set g memory=32MiB", nil},
		{"group delete g --force", nil},
		{"disk remove g data", nil},
	} {
		for _, who := range []string{node, viewer, operator} {
			_, err := b.site.Run(b.ctx, append(strings.Fields(c.command), "--server", "https://"+b.site.Source.Addr, "--identity", who)...)
			if (err == nil) != slices.Contains(c.may, who) || err != nil && !strings.Contains(err.Error(), "authorise") {
				t.Errorf("%s as %s: %v", c.command, who, err)
			}
		}
	}
}
