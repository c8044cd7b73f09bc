package lio

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// reservationFile is where the kernel saves a disk's persistent reservations at each change. It neither
// creates the directory, syncs the file, nor reads it again.
func reservationFile(serial string) string {
	return filepath.Join(cmp.Or(get(root, "dbroot"), "/var/target"), "pr", "aptpl_"+serial)
}

func restoreReservations(backstore, serial string) error {
	path := reservationFile(serial)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	saved, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var records []string
	if err == nil {
		records, err = parseReservations(string(saved))
	}
	for i := 0; err == nil && i < len(records); i++ {
		err = set(backstore, "pr/res_aptpl_metadata", records[i])
	}
	if err != nil {
		return &redoubt.Error{Op: "restore the SCSI reservations in", Object: path, Err: err, Hint: "to share the disk without its reservations, delete that file"}
	}
	return nil
}

// parseReservations converts the kernel's file into the records that res_aptpl_metadata takes.
func parseReservations(saved string) (records []string, err error) {
	var fields []string
	inside := false
	for line := range strings.Lines(strings.TrimRight(saved, "\x00")) {
		switch line = strings.TrimSpace(line); {
		case !inside && strings.HasPrefix(line, "PR_REG_START:"):
			fields, inside = nil, true
		case inside && strings.HasPrefix(line, "PR_REG_END:"):
			records, inside = append(records, strings.Join(fields, ",")), false
		case inside && strings.Contains(line, "="):
			// Some kernels read the type as an octal number if it starts with 0, and so reject their own 08.
			fields = append(fields, strings.Replace(line, "res_type=0", "res_type=", 1))
		case inside || line != "No Registrations or Reservations":
			return nil, redoubt.ErrCorrupt
		}
	}
	if inside {
		return nil, redoubt.ErrCorrupt
	}
	return records, nil
}

// SyncReservations makes the disk's saved reservations durable, unless their file was last modified at
// the given time. It returns the time for the next call.
func (d Disk) SyncReservations(modified time.Time) (time.Time, error) {
	path := reservationFile(d.Serial)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return modified, nil
	} else if err != nil {
		return modified, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.ModTime().Equal(modified) {
		return modified, err
	}
	return info.ModTime(), errors.Join(f.Sync(), vfs.OS.SyncDir(filepath.Dir(path)))
}
