package reboot

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/rounds"
)

// maxExtents is how many ranges of all disks are stored, so that they fit into File.
const maxExtents = 64 << 10

var (
	stateFormat  = jsonfile.Format{Name: "redoubt-backlog", Version: 1}
	recordFormat = jsonfile.Format{Name: "redoubt-reboot", Version: 1}
)

// State says what the secondary site lacks, apart from the blocks that the tracker has recorded since Origin.
type State struct {
	Backlog capture.Backlog `json:"backlog"`
	Origin  rounds.Origin   `json:"origin"`
	// SiteEpoch is the group's epoch. A later one may be an operator's order to compare the disks.
	SiteEpoch redoubt.Epoch `json:"site_epoch,omitempty"`
	// FromCopy says that the server's copy has shut down, and that the Backlog lacks its positions.
	FromCopy bool `json:"from_copy,omitempty"`
}

// record is the content of File. Prepare leaves one without a State or evidence in the run directory.
type record struct {
	State    State         `json:"state"`
	Disks    []server.Disk `json:"disks"`
	Excluded []server.Disk `json:"excluded,omitempty"`
	Volumes  []volume      `json:"volumes"`
	// Volatile is as in volume, for File itself and for GRUB's environment.
	Volatile []piece `json:"volatile,omitempty"`
}

func statePath(runDir string) string { return filepath.Join(runDir, "backlog.json") }
func planPath(runDir string) string  { return filepath.Join(runDir, "shutdown.json") }

func unflushedPath(runDir string) string { return filepath.Join(runDir, "shutdown.unflushed") }

// ReadState returns the State in a run directory.
func ReadState(runDir string) (s State, err error) {
	err = stateFormat.Read(vfs.OS, statePath(runDir), &s)
	return s, err
}

// Write stores the State in a run directory.
func (s *State) Write(runDir string) error {
	s.shorten()
	return stateFormat.Write(vfs.OS, statePath(runDir), s)
}

// Prepared reports whether the server is shutting down, and whether its applications have stopped and
// all their writes are on the disks.
func Prepared(runDir string) (shuttingDown, flushed bool) {
	_, err := os.Stat(planPath(runDir))
	_, unflushed := os.Stat(unflushedPath(runDir))
	return err == nil, errors.Is(unflushed, fs.ErrNotExist)
}

// AddChanged has a range sent. It ignores a disk that the backlog lacks.
func (s *State) AddChanged(disk string, e redoubt.Extent) {
	if d, ok := s.Backlog.Disks[disk]; ok {
		d.Changed = append(d.Changed, e)
		s.Backlog.Disks[disk] = d
	}
}

// shorten joins the ranges of each disk. If there are too many, it has larger ranges compared instead.
func (s *State) shorten() {
	for name, d := range s.Backlog.Disks {
		d.Changed, d.Unknown = extents.Union(d.Changed), extents.Union(d.Unknown)
		for unit := uint64(1 << 20); len(d.Changed)+len(d.Unknown) > maxExtents/len(s.Backlog.Disks); unit *= 2 {
			d.Changed, d.Unknown = nil, extents.Widen(slices.Concat(d.Changed, d.Unknown), unit)
		}
		s.Backlog.Disks[name] = d
	}
}
