package source

import (
	"context"
	"os"
	"sort"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/ship"
)

// A branch continues a recovery point of the secondary, so the rule of ship/chain.go applies to
// it. A restored secondary can use the point's position again for other writes; the branch
// therefore keeps the fingerprint that the point had, and is opened only on that.

const (
	baseSuffix = ".base"
	// baseTimeout bounds the wait for a fingerprint. Saving the writes matters more.
	baseTimeout = 10 * time.Second
)

// baseFile is stored beside a branch.
type baseFile struct {
	ship.Fingerprint
	HostDisks []redoubt.Disk `json:"host_disks,omitempty"`
}

// noteBase has the secondary pin the point at, and stores the point's fingerprint for the branch
// that is about to be saved. If the secondary does not tell it, the fingerprint is unknown.
func (br *branches) noteBase(ctx context.Context, id string, at redoubt.Position) error {
	base, err := br.askBase(ctx, id, at)
	if err != nil {
		br.log.Warn("the secondary site did not pin and identify the recovery point that a branch starts from; export the branch before that point expires", "branch", id, "point", at.String(), "err", err)
	}
	if err := os.MkdirAll(br.dir(""), 0o700); err != nil {
		return err
	}
	if err := vfs.OS.SyncDir(br.folder()); err != nil {
		return err
	}
	own := br.authority.identity()
	return writeJSON(br.dir(id)+baseSuffix, baseFile{base, disksNotIn(own.Disks, own.foreign())})
}

func (br *branches) askBase(ctx context.Context, id string, at redoubt.Position) (ship.Fingerprint, error) {
	if br.host.DialCompare == nil {
		return ship.Fingerprint{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, baseTimeout)
	defer cancel()
	client, err := br.contact.dialCompare(ctx)
	if err != nil {
		return ship.Fingerprint{}, err
	}
	defer client.Close()
	opened, err := client.Open(compare.Ask{Group: br.cfg.Name, UUID: br.authority.uuid(), At: at, Identify: true, Branch: id})
	return ship.Fingerprint(opened.Last), err
}

// lastCommon returns fork, or an earlier LSN if the journal and the secondary have different
// records there. A host that was restored from a backup uses LSNs again.
func (br *branches) lastCommon(ctx context.Context, role Role, fork redoubt.LSN) redoubt.LSN {
	differs := func(l redoubt.LSN) bool { return br.differsAt(ctx, role.position(l)) }
	first := br.journal.Tail()
	if fork < first || !differs(fork) {
		return fork
	}
	return first - 1 + redoubt.LSN(sort.Search(int(fork-first), func(i int) bool { return differs(first + redoubt.LSN(i)) }))
}

// differsAt reports whether the journal and the secondary are known to have different records at a position.
func (br *branches) differsAt(ctx context.Context, at redoubt.Position) bool {
	own := ship.JournalFingerprint(br.journal, at.LSN)
	own.Time = 0 // it may have been corrected at one site only
	theirs, err := br.askBase(ctx, "", at)
	return err == nil && theirs.Contradicts(own)
}

// mayHaveParted reports whether the histories may differ at a position that is too old for lastCommon.
func (br *branches) mayHaveParted(ctx context.Context, at redoubt.Position) bool {
	return br.unconfirmed(at.LSN) || at.LSN == br.journal.Tail()-1 && br.differsAt(ctx, at)
}

// unconfirmed reports whether the record l was dropped without an acknowledgement. Only a comparison
// can then show that the secondary has the same history, because a restored host uses LSNs again.
func (c *core) unconfirmed(l redoubt.LSN) bool {
	return l < c.journal.Tail()-1 && l > c.lastConfirmed() && c.host.DialCompare != nil
}

// base returns what noteBase has stored. Branches of released versions have none.
func (br *branches) base(id string) (base baseFile, err error) {
	_, err = readJSON(br.dir(id)+baseSuffix, &base, "read",
		"delete the file; the branch then opens without the check that its starting recovery point still holds the same data as when the branch was saved")
	return base, err
}
