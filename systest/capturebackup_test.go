package systest

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

// The administrator's chain of incremental backups continues through protection and release.
func TestCaptureBesideVirtnbdbackup(t *testing.T) {
	virt.Require(t, "virtnbdbackup")
	b := newCaptureBed(t, 1, virt.Options{})
	b.boot("qcow2", "qcow2")
	b.protect()
	chain := t.TempDir()
	for i, level := range []string{"full", "inc", "inc"} {
		b.backUp(chain, level)
		b.stillProtected(fmt.Sprintf("backup %d (%s)", i+1, level))
	}
	b.on(b.at, "vm", "release", vmName)
	b.backUp(chain, "inc")
}

// backUp adds a backup to a chain, and checks what the chain restores.
func (b *captureBed) backUp(chain, level string) {
	b.Helper()
	b.runsOn(b.at)
	before, dir := b.acked, b.TempDir()
	b.at.Run("virtnbdbackup", "--noprogress", "--domain", vmName, "--level", level, "--output", chain)
	b.runsOn(b.at)
	b.at.Run("virtnbdrestore", "--noprogress", "--input", chain, "--output", dir, "--logfile", filepath.Join(b.dir, "restore.log"))
	read := func(name string) []byte {
		return b.readImage(virt.Disk{Path: filepath.Join(dir, name+".qcow2"), Format: "qcow2"})
	}
	if entries := b.checkDisks("the restored backup", read("vda"), read("vdb")); !hasEntry(entries, before) {
		b.Fatalf("the restored backup has %d entries; %d were acknowledged before it", len(entries), before.N)
	}
}
