package export

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
)

// The files of an instance are only valid together, so each is checked against the others when the
// instance is opened:
//
//   - The spec says whether the other files have been created. From then on, a missing one is an
//     error and is never created again.
//   - The journal records how far each overlay was synced, before it forgets the writes that the
//     sync covered. A data file with an earlier stamp, or a shorter allocation log, lacks writes.
//   - Each data file's stamp records how far the journal was durable. A shorter journal lacks writes.
//
// An older copy of the whole folder passes these checks; see vet for that.

// errDamaged means that a file of an instance is missing, truncated, or older than the others.
var errDamaged = fmt.Errorf("the export's directory is damaged: %w", redoubt.ErrCorrupt)

func damaged(path, why string, v ...any) error {
	return &redoubt.Error{Op: "open", Object: path, Err: fmt.Errorf("%s: %w", fmt.Sprintf(why, v...), errDamaged)}
}

// asDamage turns an error that says that path is missing or corrupt into errDamaged.
func asDamage(path string, err error) error {
	switch {
	case errors.Is(err, errDamaged):
		return err
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, redoubt.ErrNotFound):
		return damaged(path, "the file is missing")
	case errors.Is(err, redoubt.ErrCorrupt):
		return damaged(path, "%v", err)
	}
	return err
}

// progress says how far an overlay's files have been synced.
type progress struct {
	syncs  uint64 // the data files' stamps count at least as many
	logEnd int64  // the allocation log has at least as many bytes, unless it has been replaced since

	logNumber uint64 // see logOrigin
}

// ledger keeps the progress of one overlay in the instance's journal.
type ledger struct {
	journal *journal.Journal
	key     string
}

func overlayLedger(j *journal.Journal, d redoubt.DiskID) *ledger {
	return &ledger{j, "overlay-" + d.String()}
}

// load returns zero for an overlay that is new, or that an older version wrote.
func (l *ledger) load() (progress, error) {
	b, ok, err := l.journal.State(l.key)
	if err != nil || !ok {
		return progress{}, err
	}
	if len(b) == 16 {
		b = append(b[:16:16], make([]byte, 8)...)
	}
	if len(b) != 24 {
		return progress{}, fmt.Errorf("the journal's state record %s has an invalid length of %d bytes: %w", l.key, len(b), redoubt.ErrCorrupt)
	}
	return progress{binary.LittleEndian.Uint64(b), int64(binary.LittleEndian.Uint64(b[8:])), binary.LittleEndian.Uint64(b[16:])}, nil
}

func (l *ledger) store(p progress) error {
	b := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, p.syncs), uint64(p.logEnd))
	if p.logNumber > 0 {
		b = binary.LittleEndian.AppendUint64(b, p.logNumber)
	}
	err := l.journal.PutState(l.key, b)
	if vfs.IsNoSpace(err) && l.journal.Err() == nil { // The journal could not add padding, and will write it again.
		return vfs.NeedsSpace{Err: err}
	}
	return err
}

func overlayPath(dir string, d redoubt.DiskID) string { return filepath.Join(dir, "disk-"+d.String()) }
func journalPath(dir string) string                   { return filepath.Join(dir, "journal") }

// openFiles opens the instance's journal and overlays, and creates them if the instance is new. The
// overlays have no base yet.
func (in *Instance) openFiles(key fileKey, journalMax int64, log *slog.Logger) (err error) {
	create := !in.Opened && !hasAllocatedBlocks(in.dir) // the specs of older versions never say Opened
	in.journal, err = journal.Open(journalPath(in.dir), journal.Options{
		Create: create, Start: redoubt.Position{Epoch: in.Epoch, LSN: in.Point.LSN}, Logger: log,
		SegmentSize: journalSegment, MaxBytes: journalMax, Shrink: true,
		FS: key.journalFS(), IndexDir: journalIndexPath(in.dir), // the index has positions only
	})
	if err != nil {
		return asDamage(journalPath(in.dir), err)
	}
	in.journalMax = in.journal.Stats().MaxBytes
	create = create && in.journal.Applied() <= in.Point.LSN
	for _, d := range in.Disks {
		path := overlayPath(in.dir, d.ID)
		o, err := openOverlay(vfs.OS, path, nil, d.Size, create, overlayLedger(in.journal, d.ID), key)
		if err != nil {
			return asDamage(path, err)
		}
		in.overlays, in.loose = append(in.overlays, o), append(in.loose, o)
	}
	if in.Opened {
		return vfs.OS.SyncDir(in.dir) // The last process may have ended just after renaming a file.
	}
	in.Opened = true
	return writeSpec(in.dir, in.Spec)
}

func digestsPath(dir string) string { return filepath.Join(dir, "digests") }

func journalIndexPath(dir string) string { return filepath.Join(journalPath(dir), "index") }

// hasAllocatedBlocks reports whether an overlay in dir has ever synced a block.
func hasAllocatedBlocks(dir string) bool {
	entries, _ := os.ReadDir(dir) // if it cannot be read, neither can its files be opened
	for _, e := range entries {
		if fi, err := e.Info(); err == nil && filepath.Ext(e.Name()) == ".alloc" && fi.Size() > allocHeader {
			return true
		}
	}
	return false
}

// checkFiles fails if the open instance could not be opened again, because a file was deleted,
// replaced, truncated or rolled back meanwhile.
func (in *Instance) checkFiles() error {
	for _, o := range in.overlays {
		if err := o.data.checkStamps(); errors.Is(err, errDamaged) {
			return err
		}
		if name := o.detachedFile(); name != "" {
			return fmt.Errorf("%s was deleted or replaced while it was in use: %w", name, errDamaged)
		}
	}
	if _, err := os.Stat(journalPath(in.dir)); errors.Is(err, fs.ErrNotExist) || in.journal.Detached() {
		return fmt.Errorf("%s was deleted or replaced while it was in use: %w", journalPath(in.dir), errDamaged)
	}
	return nil
}

// detachedFile returns the name of a file that no longer has it, or "".
func (o *Overlay) detachedFile() string {
	files, _ := o.data.open()
	if o.replacing.TryRLock() {
		defer o.replacing.RUnlock()
		files = append([]vfs.File{o.log.f}, files...)
	}
	for _, f := range files {
		if vfs.Detached(f, f.Name()) {
			return f.Name()
		}
	}
	return ""
}
