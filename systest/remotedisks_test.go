package systest

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// A node manages a host's disks only if the host allows that, and only within the host's rules.
func TestDisksAreManagedFromANode(t *testing.T) {
	b := newCommandBed(t)
	host, node := b.site.Source, b.site.Targets[0]
	onHost := func(command string) []string { return append(strings.Fields(command), "--host", host.Name) }
	run := func(command string) {
		t.Helper()
		b.must(b.site.Call(b.ctx, node, nil, onHost(command)...))
	}
	refused := func(command, want string) {
		t.Helper()
		b.refusal(node, want, onHost(command)...)
	}
	offered := filepath.Join(host.Dir, "data", "disks")
	b.must(os.Mkdir(offered, 0o700))
	image := func(name string) string {
		path := filepath.Join(offered, name)
		b.must(errors.Join(os.WriteFile(path, noise(b, 4096), 0o600), os.Truncate(path, 1<<20)))
		return path
	}
	c, d, private := image("c.img"), image("d.img"), b.image("private", 1<<20).Path
	b.disksAre(node, "a", "b")

	// The permission for VMs is not enough. These calls skip the command's own check.
	b.rewrite(host.Config(), "\nsource:", "\nlibvirt: {allow_remote_protect: true}\nsource:")
	b.reload()
	refused("protect "+c, "source.allow_remote_protect")
	client, err := admin.Dial("unix:"+node.AdminSocket(), nil)
	b.must(err)
	defer client.Close()
	denied := func(_ any, err error) {
		t.Helper()
		if !errors.Is(err, redoubt.ErrDenied) {
			t.Errorf("got %v, want a denial", err)
		}
	}
	denied(client.CreateGroup(b.ctx, &adminv1.CreateGroupRequest{Host: host.Name, Group: "new", Disks: []*adminv1.ConfiguredDisk{{Path: c}}}))
	denied(client.ChangeGroup(b.ctx, &adminv1.ChangeGroupRequest{Host: host.Name, Group: groupName, Settings: map[string]string{"link.limit": "1MiB"}}))
	denied(client.GrowDisk(b.ctx, &adminv1.GrowDiskRequest{Host: host.Name, Group: groupName, Disk: "a"}))
	denied(client.RemoveDisk(b.ctx, &adminv1.RemoveDiskRequest{Host: host.Name, Group: groupName, Disk: "b"}))
	denied(client.DeleteGroup(b.ctx, &adminv1.DeleteGroupRequest{Host: host.Name, Group: groupName}))

	b.rewrite(host.Config(), "\nsource:\n", "\nsource:\n  allow_remote_protect: true\n")
	b.reload()
	b.must(os.Symlink(private, offered+"/link"))
	for command, want := range map[string]string{
		"protect " + private:                              "does not offer",
		"protect " + offered + "/../../../private":        "does not offer",
		"disk add g " + private:                           "does not offer",
		"protect " + offered + "/link":                    "symbolic link",
		"protect redoubt-machine=" + c:                    "is reserved",
		"protect " + image("redoubt-machine.img"):         "is reserved",
		"protect " + c + " --group admin":                 "admin or metrics socket",
		"protect " + b.dir + "/a --group other":           "belongs to group g",
		"protect " + c + " --set journal.dir=" + b.dir:    "only on the host itself",
		"group set g hooks.scripts=" + b.dir:              "only on the host itself",
		"group set g nbd.listen=127.0.0.1:0":              "only on the host itself",
		"group set g --unset nbd.clients":                 "only on the host itself",
		"group set g source.remote_disks=" + b.dir + "/*": "unknown key",
		"group remove g --force":                          "only on the host itself",
	} {
		refused(command, want)
	}
	denied(client.CreateGroup(b.ctx, &adminv1.CreateGroupRequest{Host: host.Name, Group: "new", Adopt: true, Disks: []*adminv1.ConfiguredDisk{{Path: c}}}))
	b.refusal(host, "only answers for its own disks", "group", "remove", groupName, "--host", "other")
	writer, err := os.OpenFile(c, os.O_WRONLY, 0)
	b.must(err)
	refused("protect "+c, "open for writing")
	b.must(writer.Close())

	run("protect --group new " + c)
	run("protect --group new " + c)
	b.linked("new")
	run("disk add g " + d)
	b.disksAre(node, "a", "b", "d")
	b.must(os.Truncate(d, 2<<20))
	run("disk grow g d")
	run("group set g link.limit=50MiB --label tier=gold")
	var listed adminv1.HostDisks
	b.must(b.site.Call(b.ctx, node, &listed, onHost("disk list")...))
	g := listed.Groups[slices.IndexFunc(listed.Groups, func(g *adminv1.ConfiguredGroup) bool { return g.Name == groupName })]
	stillOffered := slices.ContainsFunc(listed.Candidates, func(k *adminv1.CandidateDisk) bool { return k.Path == c })
	if stillOffered || g.Settings["link.limit"].GetValue() != "50MiB" || g.Labels["tier"] != "gold" || b.source("d").Size != 2<<20 {
		t.Errorf("the host lists %v", &listed)
	}

	b.linked(groupName)
	user, err := oracle.Dial(b.ctx, b.source("d").Socket, "d")
	b.must(err)
	b.must(user.Write(noise(b, 4096), 0, true))
	refused("disk remove g d", "clients are connected")
	refused("group remove g", "clients are connected")
	b.must(errors.Join(user.Write(noise(b, 4096), 0, true), user.Close()))
	b.unused(groupName)
	run("disk remove g d")
	b.disksAre(node, "a", "b")

	// Releasing the disks deletes no recovery point.
	b.unused(groupName)
	run("group remove g")
	b.inStateAt(node, "Unprotected")
	b.exports(node, "a", "--at", "latest")

	// Protecting them again is one call, of which a refusal leaves nothing.
	released := func() *adminv1.Group {
		st, err := client.GetStatus(b.ctx, &adminv1.GetStatusRequest{Group: groupName})
		b.must(err)
		return st.Groups[0]
	}
	before := released()
	var moved []*adminv1.ConfiguredDisk
	for _, disk := range before.Disks {
		moved = append(moved, &adminv1.ConfiguredDisk{Name: disk.Name, Path: filepath.Join(offered, "moved-"+disk.Name)})
		b.must(os.Rename(filepath.Join(b.dir, disk.Name), moved[len(moved)-1].Path))
	}
	again := func(disks []*adminv1.ConfiguredDisk, label string) error {
		_, err := client.CreateGroup(b.ctx, &adminv1.CreateGroupRequest{Host: host.Name, Group: groupName, Again: true, Disks: disks, Labels: map[string]string{label: "1"}})
		return err
	}
	b.failsWith("different disks")("", again([]*adminv1.ConfiguredDisk{{Path: d}}, "rack"))
	b.failsWith("not valid")("", again(moved, "not valid"))
	if now := released(); now.State != before.State || now.Epoch != before.Epoch {
		t.Fatalf("after two refusals, the group is %s in epoch %d", now.State, now.Epoch)
	}
	b.must(again(moved, "rack"))
	b.must(b.site.Call(b.ctx, node, nil, "resync", groupName))
	b.inStateAt(node, "Protected")
}
