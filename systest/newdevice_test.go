package systest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// A new host whose disks are devices is asked whether it is meant, as docs/emergency/primary-lost.md says, and
// goes on then. From there on a data_dir that is not mounted is missed, and nothing begins in its place.
func TestNewHostWithDevices(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("loop devices want root")
	}
	b := newBed(t)
	b.settled()
	b.must(b.site.Source.Stop(patience))
	data := filepath.Join(b.site.Source.Dir, "data")
	b.must(os.RemoveAll(data))
	for _, d := range b.disks {
		img := filepath.Join(b.dir, d.Name)
		b.reconfigure("path: "+img+"}", "path: "+b.loop(img)+"}")
	}
	word := b.failed("the secondary site has writes")
	b.must(os.WriteFile(word, nil, 0o600))
	b.resyncRequired()
	b.must(b.site.Call(b.ctx, b.site.Targets[0], nil, "resync", groupName, "--wait"))
	b.resynced()
	b.sameAtBothSites()

	b.must(b.site.Source.Stop(patience))
	b.must(os.Rename(data, data+".away"))
	b.failed("a different data_dir")
	b.must(b.site.Source.Stop(patience))
	b.must(errors.Join(os.RemoveAll(data), os.Rename(data+".away", data)))
	b.must(b.site.Source.Start())
	b.resynced()
	b.sameAtBothSites()
}

// failed starts the source, waits until it says why the group is not served, and returns
// the file that would have it served all the same.
func (b *bed) failed(why string) (word string) {
	b.Helper()
	b.must(b.site.Source.Start())
	g := b.wait(b.site.Source, "the group to be missed", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetState() != "Failed" || !strings.Contains(g.Error, why) {
			return errors.New(g.GetState() + ": " + g.GetError())
		}
		return nil
	})
	_, word, ok := strings.Cut(g.Hint, "touch ")
	if !ok {
		b.Fatalf("hint: %s", g.Hint)
	}
	return word
}

// loop shows a file as a block device until the end of the test, and has the host forget it then.
func (b *bed) loop(file string) string {
	b.Helper()
	out, err := exec.Command("losetup", "--find", "--show", file).Output()
	if err != nil {
		b.Skip("no loop device: ", err)
	}
	dev := strings.TrimSpace(string(out))
	b.Cleanup(func() {
		b.site.Close()
		if err := exec.Command("losetup", "--detach", dev).Run(); err != nil {
			b.Error(err)
		}
		const traces = "/var/lib/redoubt-devices"
		all, _ := filepath.Glob(traces + "/*.json")
		for _, path := range all {
			if text, err := os.ReadFile(path); err == nil && strings.Contains(string(text), file+`"`) {
				b.must(os.Remove(path))
			}
		}
		_ = os.Remove(traces) // if it is empty
	})
	return dev
}
