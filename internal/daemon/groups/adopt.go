package groups

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/groupspec"
)

// Adoption says how a command treats a group that waits for this host at the secondary site.
// Every command that creates such a group gets its labels and settings back.
type Adoption struct {
	// Required refuses any other group. It also confirms that the group's old journal is lost.
	Required bool
	// OnlyEmpty refuses disks that may hold data, if reverse replication would overwrite them.
	OnlyEmpty bool
}

// AdoptCaptured continues a waiting group whose disks have no paths, because they are captured.
func (r *Registry) AdoptCaptured(ctx context.Context, name string, disks []redoubt.Disk, settings map[string]string) error {
	spec := Spec{Name: name, Settings: settings}
	for _, d := range disks {
		spec.Disks = append(spec.Disks, Disk{Name: d.Name, CapturedSize: config.Size(d.Size)})
	}
	_, err := r.Create(ctx, Adoption{Required: true}, spec)
	return err
}

// adoptable returns the waiting group that a new group of this name continues, or nil. A host
// that still has the group's own folder is not a replacement, and continues with that folder.
func (r *Registry) adoptable(ctx context.Context, name string, how Adoption) (*groupspec.Waiting, error) {
	if err := redoubt.ValidName("group", name); err != nil {
		return nil, nil // check reports it
	}
	if how.Required {
		if err := r.Trouble(); err != nil { // the group may be in a data_dir that is not mounted
			return nil, err
		}
	}
	if _, err := os.Stat(filepath.Join(r.cfg.DataDir, "groups", name, "group.json")); !errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	w, err := r.findWaiting(ctx, name)
	switch {
	case !how.Required:
		return w, nil // disks are protected while the site is away, too
	case err != nil:
		return nil, &redoubt.Error{Op: "adopt group", Object: name, Err: fmt.Errorf("cannot contact the secondary site: %w", err), Hint: "check the connection, and try again"}
	case w == nil:
		return nil, &redoubt.Error{Op: "adopt group", Object: name, Err: fmt.Errorf("the secondary site protects no such group for host %s: %w", r.cfg.Name, redoubt.ErrNotFound),
			Hint: "run `redoubt status` to list the groups that this host can take over from the host that it replaces"}
	}
	return w, nil
}

// restore adds the labels and settings of w to a record, except where the command has given its
// own. It returns what the operator should know about that.
func (r *Registry) restore(rec record, w *groupspec.Waiting, how Adoption) (_ record, notes []string) {
	if labels := edited(w.Labels, rec.Labels, nil); config.CheckLabels("labels", labels) == nil {
		rec.Labels = labels
	} else {
		notes = append(notes, "these labels of the previous host were not restored: "+groupspec.Assignments(w.Labels))
	}
	rec.Disks = slices.Clone(rec.Disks)
	for i, d := range rec.Disks {
		if slices.ContainsFunc(w.Disks, func(k groupspec.Disk) bool { return k.Name == d.Name && k.Format == "raw" }) {
			rec.Disks[i].Format = "raw"
		}
	}

	// The site is trusted with these settings as far as with a policy, so they pass the same checks.
	offered := map[string]Setting{}
	for key, value := range w.Settings {
		offered[key] = Setting{Value: value}
	}
	unapplied := resolve(r.cfg, rec, func(string, map[string]string) map[string]Setting { return offered }).Unapplied
	rec.Settings = maps.Clone(rec.Settings)
	left := map[string]string{}
	for key, value := range w.Settings {
		_, given := rec.Settings[key]
		_, refused := unapplied[key]
		switch {
		case given:
		case refused, key == "nbd.clients" && canonical(key, value) == "": // that would open a port to all users
			left[key] = value
		default:
			rec.Settings[key] = canonical(key, value)
		}
	}
	if len(left) > 0 {
		notes = append(notes, fmt.Sprintf("some settings of the previous host were not restored, because they name directories, scripts or ports, or are not valid on this host; "+
			"check them, then run: redoubt group set %s %s", rec.Name, groupspec.Assignments(left)))
	}
	if w.FailedOver && !how.Required && !how.OnlyEmpty {
		notes = append(notes, "the group has failed over, so reverse replication will overwrite these disks; blocks that differ are first saved as a branch")
	}
	if !w.FailedOver && !how.Required {
		notes = append(notes, "the secondary site has recovery points of this group, and a resynchronisation would make these disks the newest recovery point; if they do not hold the group's data, fail over instead")
	}
	for _, d := range rec.Disks {
		if i := slices.IndexFunc(w.Disks, func(k groupspec.Disk) bool { return k.Path == d.Path && k.Name != d.Name }); i >= 0 && !d.captured() {
			notes = append(notes, fmt.Sprintf("the path %s now belongs to disk %s, but on the previous host it was disk %s", d.Path, d.Name, w.Disks[i].Name))
		}
	}
	if !w.Reported {
		notes = append(notes, "the previous host never reported the settings of this group, so only its labels were restored")
	}
	return rec, notes
}

// checkContent refuses disks whose content does not fit where the group's production is.
func checkContent(disks []Disk, w *groupspec.Waiting, how Adoption) error {
	mustBeEmpty, needsData := w.FailedOver && how.OnlyEmpty, !w.FailedOver && how.Required
	if !mustBeEmpty && !needsData || slices.ContainsFunc(disks, Disk.captured) { // a VM's disks are identified by its UUID
		return nil
	}
	failOverFirst := fmt.Sprintf("at the secondary site, first run redoubt failover unplanned %[1]s and redoubt failover commit %[1]s", w.Name)
	if needsData && !how.OnlyEmpty {
		return &redoubt.Error{Op: "adopt group", Object: w.Name, Hint: failOverFirst,
			Err: fmt.Errorf("the group has no committed failover, so adopting it now would make these disks the group's current data; the secondary site's data would not be copied to them: %w", redoubt.ErrState)}
	}
	for _, d := range disks {
		why, err := WhyNotEmpty(d.Path, 0, redoubt.MaxDiskSize)
		switch {
		case err != nil:
			return &redoubt.Error{Op: "read", Object: d.Path, Err: err}
		case why != "" && needsData:
			return nil
		case why != "":
			return &redoubt.Error{Op: "adopt group", Object: w.Name, Err: fmt.Errorf("%s %s, and reverse replication would overwrite it: %w", d.Path, why, redoubt.ErrState),
				Hint: "check the path; if the disk may be overwritten, add --overwrite"}
		}
	}
	if needsData {
		return &redoubt.Error{Op: "adopt group", Object: w.Name, Err: fmt.Errorf("this host's disks are empty, and reverse replication cannot fill them with the secondary site's data, because the group has no committed failover: %w", redoubt.ErrState),
			Hint: failOverFirst}
	}
	return nil
}

// maxEmptyScan is how many bytes of zeros are read before a disk counts as too large to check.
const maxEmptyScan = 256 << 20

// WhyNotEmpty returns "" if the file or device is known to hold only zeros between two offsets.
// Otherwise it returns a predicate, such as "holds data".
func WhyNotEmpty(path string, from, to int64) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	buf, zeros := make([]byte, 1<<20), make([]byte, 1<<20)
	for at, scanned := from, 0; scanned <= maxEmptyScan; {
		if data, err := f.Seek(at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			return "", nil
		} else if err == nil { // a device reports no holes, and is read
			at = data
		}
		if at >= to {
			return "", nil
		}
		n, err := f.ReadAt(buf[:min(int64(len(buf)), to-at)], at)
		switch {
		case !bytes.Equal(buf[:n], zeros[:n]):
			return "holds data", nil
		case errors.Is(err, io.EOF):
			return "", nil
		case err != nil:
			return "", err
		}
		at, scanned = at+int64(n), scanned+n
	}
	return "begins with zeros but is too large to check for data, so it may not be empty", nil
}
