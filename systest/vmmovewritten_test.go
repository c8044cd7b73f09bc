package systest

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

// Nothing mirrors the writes of other programs while the disks of a VM that is off are copied.
func TestMoveNoticesWritesDuringTheCopy(t *testing.T) {
	b := newHypervisorBed(t)
	m := b.newMoved(virt.Domain{Name: "written", Disks: []virt.Disk{b.usedDisk("written.raw", "raw")}})
	for i, way := range []string{"protect", "release"} {
		command := m.haltAt(way, "copying")
		for _, disk := range []string{m.storage()[0], m.models[0]} {
			b.home.Run("qemu-io", "-f", "raw", "-c", fmt.Sprintf("write -P %d 0 4k", i+1), disk)
		}
		if command.end(syscall.SIGCONT) == 0 || !strings.Contains(command.said.String(), "during the copy") {
			t.Fatalf("vm %s has missed the write: %s", way, &command.said)
		}
		m.move(way)
	}
}

func TestMoveKeepsTheLastImage(t *testing.T) {
	m := newHypervisorBed(t).newMoved(virt.Domain{Name: "gone"})
	m.move("protect")
	m.move("release")
	m.must(os.Remove(m.storage()[0]))
	m.refuses("current image", m.line("release", "--delete-originals")...)
	m.holds(0, m.status().Originals[0])
}
