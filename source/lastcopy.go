package source

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/base/shell"
)

// lastCopy returns the hint on how to make a failed-over host's disks writable when the secondary
// site is lost. Its commands delete nothing, because the group's folder may hold the only copy of writes.
func (g *Group) lastCopy() string {
	const lost = "if the secondary site is permanently lost, "
	head, dir := g.journal.Head(), g.folder()
	if !g.authority.Role().Whole(head.LSN) {
		return ""
	}
	if err := cmp.Or(g.disks.Err(), g.disks.NoSpace()); err != nil {
		return fmt.Sprintf("%sthis host's journal has writes that its images lack (%v): fix that, restart redoubtd, and repeat this command; ", lost, err)
	}
	state := "are at position " + head.String()
	if err := g.imagesAltered(); err != nil {
		state = fmt.Sprintf("were at position %s but may be damaged (%v)", head, err)
	}
	aside := filepath.Join(g.host.DataDir, fmt.Sprintf("old-group-%s-%d-%d", g.cfg.Name, head.Epoch, head.LSN))
	commands := fmt.Sprintf("mv -T %s %s && mkdir -p %[1]s", shell.Word(dir), shell.Word(aside))
	if _, err := os.Stat(g.branches.dir("")); err == nil {
		commands += fmt.Sprintf(" && mv %s %s", shell.Word(filepath.Join(aside, branchFolder)), shell.Word(dir))
	}
	if journal := g.journalDir(); !strings.HasPrefix(journal, dir+"/") { // it may be a mount point, which cannot be moved
		hidden := filepath.Join(journal, "."+filepath.Base(aside))
		commands += fmt.Sprintf(" && mkdir %s && mv %s/* %[1]s", shell.Word(hidden), shell.Word(journal))
		aside += " and " + hidden
	}
	return fmt.Sprintf("%syou can continue from this host's disks, which %s: stop redoubtd, run %s && touch %s, and start redoubtd. "+
		"This host then accepts writes, unless it reaches a secondary site to which the group has failed over. Delete %s once you have checked the disks; ",
		lost, state, commands, shell.Word(filepath.Join(dir, withoutFile)), aside)
}
