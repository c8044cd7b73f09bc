package server

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

var recordFormat = jsonfile.Format{Name: "redoubt-server", Version: 1}

// Record is what a protected server keeps on its own disks, so every copy of the server has it too.
type Record struct {
	Group    redoubt.GroupID `json:"group"`
	Hardware string          `json:"hardware"` // the Hardware.ID of the computer that was last protected
	Disks    []Disk          `json:"disks"`
	Excluded []Disk          `json:"excluded,omitempty"`
	// BootProblem is one of the problems that redoubt server protect last left unfixed.
	BootProblem string `json:"boot_problem,omitempty"`
	// Claim says that an administrator has declared this hardware to be the server, and that the
	// secondary site has not been told yet.
	Claim bool `json:"claim,omitempty"`
	// Fenced says that the server has learnt of a failover. It is set after the last cut, so no copy has it.
	Fenced bool `json:"fenced,omitempty"`
	// Epoch is the group's epoch when the site last accepted or fenced the server.
	Epoch redoubt.Epoch `json:"epoch,omitempty"`
}

func recordPath(dataDir string) string { return filepath.Join(dataDir, "server.json") }

// ReadRecord returns nil if the server is not protected.
func ReadRecord(dataDir string) (*Record, error) {
	var r Record
	err := recordFormat.Read(vfs.OS, recordPath(dataDir), &r)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, &redoubt.Error{Op: "read", Object: recordPath(dataDir), Err: err, Hint: "move the file away, and run redoubt server protect again"}
	}
	return &r, nil
}

// Write stores the record durably.
func (r *Record) Write(dataDir string) error {
	return recordFormat.Write(vfs.OS, recordPath(dataDir), r)
}

// RemoveRecord durably deletes the record, if there is one.
func RemoveRecord(dataDir string) error {
	if err := os.Remove(recordPath(dataDir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return vfs.OS.SyncDir(dataDir)
}

// MemoryDir is a tmpfs for the files that change with each cut, such as the journal. On a protected
// disk, each cut would contain the previous one.
func MemoryDir(runDir string) string { return filepath.Join(runDir, "server") }

// PinDir is the BPF file system that keeps the tracker's programs and maps.
func PinDir(runDir string) string { return filepath.Join(runDir, "bpf") }
