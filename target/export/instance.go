package export

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
	"github.com/redoubt-dr/redoubt/internal/disk/digest"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/view"
)

// Kind says what an Instance is for.
type Kind string

// The kinds of an Instance.
const (
	// KindTest is beside production and is thrown away.
	KindTest Kind = "test"
	// KindFailover is the group's production at the secondary.
	KindFailover Kind = "failover"
)

// Spec is what an Instance opens. It is kept in the instance's folder, so that
// a restart of the node opens it again.
type Spec struct {
	Version int              `json:"version"`
	ID      string           `json:"id"` // unique on the node
	Kind    Kind             `json:"kind"`
	Group   redoubt.GroupID  `json:"group"`
	UUID    string           `json:"uuid"`
	Disks   []redoubt.Disk   `json:"disks"`
	Point   redoubt.Position `json:"point"` // what the overlay lay over at first
	Epoch   redoubt.Epoch    `json:"epoch"` // of the writes made here
	Time    time.Time        `json:"time"`  // of the last write at Point
	Created time.Time        `json:"created"`
	// Base is the fingerprint of Point; zero if it is unknown.
	Base ship.Fingerprint `json:"base,omitzero"`
	// Hydrate: an operator or the configuration has asked for a copy of what lies under the overlays on
	// this node. HydrateAuto does not set it.
	Hydrate bool `json:"hydrate,omitempty"`
	// Branch is the tail of an old primary that lies over Point; it is not whole
	// while Filling.
	Branch  string `json:"branch,omitempty"`
	Filling bool   `json:"filling,omitempty"`
	// HostDisks is the field of the branch's Tail. It is only needed for the warnings on opening.
	HostDisks map[uint32]string `json:"-"`
	// Check names the recovery check that opened it, and ends it; "": an operator did.
	Check string `json:"check,omitempty"`
	// Opened: the journal and the overlays have been created, so it is an error if one is missing.
	Opened bool `json:"opened,omitempty"`
	// Over: it is being deleted, and is not opened again.
	Over bool `json:"over,omitempty"`
	// Suspect: its files may have been damaged when it ended, so no later production reads them.
	Suspect bool `json:"suspect,omitempty"`
	// Label of a test failover: see Choices.
	Label string `json:"label,omitempty"`
	// Encryption says which key encrypts the journal and the overlays; nil if none does.
	Encryption *cryptfs.Params `json:"encryption,omitempty"`
	// Generation replaces ID in the export generations of a production that has moved here, or whose
	// node has rebooted since Boot.
	Generation string `json:"generation,omitempty"`
	Boot       string `json:"boot,omitempty"`
}

// ClientGeneration changes whenever the disks may lack a write that a client had been told of.
func (s *Spec) ClientGeneration() string { return cmp.Or(s.Generation, s.ID) }

const (
	specVersion = 1
	// encryptedSpecVersion keeps older nodes from opening files that they would misread.
	encryptedSpecVersion = 2
)

// journalSegment is the size of the files of an instance's journal.
const journalSegment = 16 << 20

// fullWait is how long a write waits for space in the journal or the file system before it fails.
const fullWait = 30 * time.Second

// Instance is an open point: writable disks on an NBD socket.
type Instance struct {
	Spec
	Socket string
	// Warnings come from the check of the recovery point. Only the caller that opened the instance may read them.
	Warnings []string

	dir      string
	view     atomic.Pointer[view.View] // under the overlays; a production's may be later than Point
	overlays []*Overlay
	loose    []*Overlay // those that no blockdev.Group owns yet
	hydrator *hydrator  // nil unless the disks are hydrated
	journal  *journal.Journal
	disks    *blockdev.Group
	server   *blockdev.Server
	mirror   *mirror         // nil unless it is a production
	digests  *digest.Tracker // of what a proof has read since the instance was opened

	journalMax int64 // the journal's ordinary limit in bytes; see journalLimit

	baseChecks atomic.Int32 // that are reading view, which must not be closed meanwhile

	stopCompleting func() // nil until partial blocks are being completed

	addresses *addresses  // nil unless it is a production
	kept      *keptCopies // likewise
}

// overlay returns the overlay of a disk, or nil if the instance has no such disk.
func (in *Instance) overlay(id redoubt.DiskID) *Overlay {
	if i := slices.IndexFunc(in.Disks, func(d redoubt.Disk) bool { return d.ID == id }); i >= 0 {
		return in.overlays[i]
	}
	return nil
}

// requests returns how many reads and writes clients have sent.
func (in *Instance) requests() (n uint64) {
	for _, d := range in.disks.Stats().Disks {
		n += d.Reads + d.Writes
	}
	return n
}

// Hydration says how far the copy to this node is; ok is false if there is none.
func (in *Instance) Hydration() (h Hydration, ok bool) {
	if in.hydrator == nil {
		return h, false
	}
	return in.hydrator.status(), true
}

// Bytes returns how much the instance's overlays hold, hydrated bytes included.
func (in *Instance) Bytes() uint64 {
	var n uint64
	for _, o := range in.overlays {
		n += o.bytesAt(written) + o.bytesAt(copied)
	}
	return n
}

// Stats returns the figures of the disks.
func (in *Instance) Stats() blockdev.Stats { return in.disks.Stats() }

// era names what the clients of a disk know. The ID alone may be that of another
// group of the same name.
func (s *Spec) era(d redoubt.DiskID) string {
	return fmt.Sprintf("%s.%s-%.6s", s.ClientGeneration(), d, s.UUID)
}

// Journal returns the figures of the journal of the writes made here.
func (in *Instance) Journal() (journal.Stats, journal.Figures) {
	return in.journal.Stats(), in.journal.Figures()
}

// Head returns the position of the last write made here.
func (in *Instance) Head() redoubt.Position { return in.journal.Head() }

// freeze stops new writes and returns the last one, durable in the journal.
func (in *Instance) freeze(ctx context.Context) (redoubt.LSN, error) {
	in.disks.SetReadOnly(redoubt.ErrReadOnly)
	head := in.journal.Head().LSN
	return head, in.journal.Sync(ctx, head)
}

func (in *Instance) close() error {
	var err error
	if in.hydrator != nil {
		in.hydrator.end()
		defer in.hydrator.stop() // closing the view interrupts its read
	}
	in.stopServing()
	if in.stopCompleting != nil {
		in.stopCompleting()
	}
	if in.disks != nil {
		err = errors.Join(err, in.disks.Close())
	}
	for _, o := range in.loose {
		err = errors.Join(err, o.Close())
	}
	if in.journal != nil {
		err = errors.Join(err, in.journal.Close())
	}
	if v := in.view.Load(); v != nil {
		err = errors.Join(err, v.Close())
	}
	return err
}

const specFile = "export.json"

// writeSpec makes dir and its spec durable: from then on the instance exists.
func writeSpec(dir string, s Spec) error {
	if err := vfs.MakeDir(vfs.OS, dir, 2); err != nil { // in Dir/GROUP, and that in Dir
		return err
	}
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	return vfs.WriteAtomic(vfs.OS, filepath.Join(dir, specFile), append(b, '\n'))
}

// loadSpec is readSpec, but returns errDamaged if the spec is missing or corrupt. With any error it
// returns what the folder's name tells of the instance.
func loadSpec(dir string) (Spec, error) {
	s, err := readSpec(dir)
	if err == nil && s.Group == "" {
		err = fmt.Errorf("the file that describes the export has no group name: %w", redoubt.ErrCorrupt)
	}
	if err == nil {
		return s, nil
	}
	s = Spec{Version: specVersion, Kind: KindTest, Group: redoubt.GroupID(filepath.Base(filepath.Dir(dir))), ID: filepath.Base(dir), Opened: true}
	if s.Epoch = folderEpoch(s.ID); s.Epoch != 0 {
		s.Kind = KindFailover
	}
	return s, asDamage(filepath.Join(dir, specFile), err)
}

// ProductionID returns Spec.ID of a group's production in an epoch.
func ProductionID(e redoubt.Epoch) string { return "epoch-" + e.String() }

// folderEpoch returns the epoch in the name of a present or former production's folder, or else 0.
// It ignores whatever an operator has appended to the name.
func folderEpoch(name string) (e redoubt.Epoch) {
	if IsUnstored(name) {
		return branchid.Parse(name).Epoch
	}
	_, _ = fmt.Sscanf(name, "epoch-%d", &e)
	return e
}

func readSpec(dir string) (Spec, error) {
	b, err := os.ReadFile(filepath.Join(dir, specFile))
	if err != nil {
		return Spec{}, err
	}
	var s Spec
	if err := json.Unmarshal(b, &s); err != nil {
		return s, &redoubt.Error{Op: "open export", Object: dir, Err: fmt.Errorf("%w: %v", redoubt.ErrCorrupt, err)}
	}
	if s.Version > encryptedSpecVersion {
		return s, &redoubt.Error{Op: "open export", Object: dir, Err: redoubt.ErrVersion, Hint: "a newer version of redoubtd created this export; install that version again"}
	}
	return s, nil
}
