package source

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/google/uuid"
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// identity is what makes a group itself, whatever its configuration says
// later: its UUID, and the numbers that its disks have in every record.
// It is written to group.json before the first record, and before its disks change.
type identity struct {
	Version int            `json:"version"`
	UUID    string         `json:"uuid"`
	Disks   []redoubt.Disk `json:"disks"` // by rising number
	// Next is larger than all numbers that the group's disks ever had.
	Next redoubt.DiskID `json:"next,omitempty"`
	// Joining are those of Disks that are being added, Leaving those of Gone whose
	// end the secondary may not know.
	Joining []redoubt.DiskID `json:"joining,omitempty"`
	Leaving []redoubt.DiskID `json:"leaving,omitempty"`
	Gone    []redoubt.Disk   `json:"gone,omitempty"`
	// DisksChanged says that a disk has grown, joined or left since the group was created.
	DisksChanged bool `json:"changed,omitempty"`
	// Lingers are disks that were removed and that the configuration still names.
	Lingers []string `json:"lingers,omitempty"`
	// Wanted are disks that reverse replication has and this host has not. Foreign are
	// those that it has got for that: their content is not the group's yet.
	Wanted  []redoubt.Disk   `json:"wanted,omitempty"`
	Foreign []redoubt.DiskID `json:"foreign,omitempty"`
	// Images are the marks of the disks' images.
	Images map[redoubt.DiskID]imageMark `json:"images,omitempty"`
	// Journal is zero in what a program without it has written: a journal was there.
	Journal journalMark `json:"journal,omitzero"`
	// JournalDir is where the journal is, unless it is in the group's folder.
	JournalDir string `json:"journal_dir,omitempty"`
	// Renumber has the numbers that disks get at the next start, by name, if the role is
	// still in RenumberIn then. See renumber.go.
	Renumber   map[string]redoubt.DiskID `json:"renumber,omitempty"`
	RenumberIn redoubt.Epoch             `json:"renumber_in,omitempty"`
	// Barred is nil while clients may write.
	Barred *barred `json:"barred,omitempty"`
}

const (
	identityVersion = 1
	identityFile    = "group.json"
	// maxGone is how many disks that were removed are remembered: the journal may
	// have records of them.
	maxGone = 256
)

// readIdentity reads dir/group.json; known is false if there is none.
func readIdentity(dir string) (id identity, known bool, err error) {
	path := filepath.Join(dir, identityFile)
	hint := "restore the file from a backup. Without one, stop redoubtd, move away everything in " + dir + ", create the file without-journal there, and start redoubtd; " +
		"writes that only the journal holds are then missing from the disks"
	if known, err = readJSON(path, &id, "read", hint); !known {
		return identity{}, false, err
	}
	if id.Version > identityVersion {
		return identity{}, false, &redoubt.Error{Op: "read", Object: path, Hint: "reinstall the newer version of redoubtd that wrote this file", Err: redoubt.ErrVersion}
	}
	return id, true, nil
}

// storedGroups yields the groups that have a folder in DataDir. One whose identity cannot be read is
// left out: its journal is not replayed, and it reports that itself.
func (c *Config) storedGroups(yield func(redoubt.GroupID, identity) bool) {
	folders, _ := os.ReadDir(c.storeDir()) // there is none before the first group
	for _, f := range folders {
		name := redoubt.GroupID(f.Name())
		if id, known, _ := readIdentity(c.groupDir(name)); known && !yield(name, id) {
			return
		}
	}
}

// settle gives the configured disks their numbers and sizes. changed: something is
// new, and to be made durable before it is used. Disks that have become smaller are refused, and so is a configuration
// without a disk that was not removed: it may be a slip.
func (id *identity) settle(dir string, known bool, want []redoubt.Disk) (changed bool, err error) {
	path := filepath.Join(dir, identityFile)
	if !known {
		for i := range want {
			want[i].ID = redoubt.DiskID(i + 1)
		}
		*id = identity{Version: identityVersion, UUID: uuid.NewString(), Disks: slices.Clone(want), Next: redoubt.DiskID(len(want) + 1), Journal: id.Journal}
		return true, nil
	}
	before := fmt.Sprint(*id)
	for _, d := range slices.Concat(id.Disks, id.Gone) {
		id.Next = max(id.Next, d.ID+1)
	}
	for _, d := range id.Disks {
		if !slices.ContainsFunc(want, func(w redoubt.Disk) bool { return w.Name == d.Name }) {
			return false, &redoubt.Error{Op: "open group", Object: path, Err: fmt.Errorf("disk %s belongs to the group, but is missing from the configuration: %w", d.Name, redoubt.ErrInvalid),
				Hint: "put the disk back into the configuration; to remove it, start redoubtd with the disk and run `redoubt disk remove GROUP " + d.Name + "` first. " +
					"If a command created the group, run `redoubt group remove " + filepath.Base(dir) + " --force`, which keeps the journal, and protect all of its disks again under the same names"}
		}
	}
	for i := range want {
		d, ok := id.disk(want[i].Name)
		if !ok {
			d = id.add(want[i])
		}
		if d.Size > want[i].Size {
			return false, &redoubt.Error{Op: "open disk", Object: want[i].Name, Err: redoubt.ErrInvalid,
				Hint: fmt.Sprintf("the disk has shrunk: it was protected with %d bytes and now has %d bytes. Restore its size, because a protected disk cannot shrink", d.Size, want[i].Size)}
		}
		if d.Sector < want[i].Sector { // it was protected before they were noted
			d.Sector = want[i].Sector
			id.Disks = slices.Clone(id.Disks)
			id.Disks[diskIndex(id.Disks, d.ID)] = d
		}
		want[i] = d // what a larger image has more is used after "redoubt disk grow"
	}
	return fmt.Sprint(*id) != before, nil
}

// add takes in a disk that the configuration names and the group did not have:
// one that reverse replication wants, or a new one, which joins.
func (id *identity) add(d redoubt.Disk) redoubt.Disk {
	if i := slices.IndexFunc(id.Wanted, func(w redoubt.Disk) bool { return w.Name == d.Name }); i >= 0 {
		d = id.Wanted[i]
		id.Wanted = slices.Delete(slices.Clone(id.Wanted), i, i+1)
		id.Gone = slices.DeleteFunc(slices.Clone(id.Gone), func(k redoubt.Disk) bool { return k.ID == d.ID })
		id.Leaving = without(id.Leaving, d.ID)
		id.Foreign = append(slices.Clone(id.Foreign), d.ID)
	} else {
		d.ID = id.Next
		id.Joining = append(slices.Clone(id.Joining), d.ID)
	}
	id.Next = max(id.Next, d.ID+1)
	id.Disks, id.DisksChanged = append(slices.Clone(id.Disks), d), true
	slices.SortFunc(id.Disks, func(a, b redoubt.Disk) int { return int(a.ID) - int(b.ID) })
	return d
}

// remove takes a disk out. Its number is not used again.
func (id *identity) remove(d redoubt.Disk) {
	id.DisksChanged = true
	id.Disks = slices.DeleteFunc(slices.Clone(id.Disks), func(k redoubt.Disk) bool { return k.ID == d.ID })
	id.Joining, id.Foreign = without(id.Joining, d.ID), without(id.Foreign, d.ID)
	id.Gone = append(slices.Clone(id.Gone), d)
	id.Gone = id.Gone[max(0, len(id.Gone)-maxGone):]
	id.Leaving = append(slices.Clone(id.Leaving), d.ID)
	id.Lingers = append(slices.Clone(id.Lingers), d.Name)
	id.Next = max(id.Next, d.ID+1)
}

// linger returns the configured disks that are not removed ones, and notes which of
// those the configuration has dropped: from then on the name is free.
func (id *identity) linger(configured []DiskConfig) (out []DiskConfig) {
	var still []string
	for _, d := range configured {
		wanted := slices.ContainsFunc(id.Wanted, func(w redoubt.Disk) bool { return w.Name == d.Name })
		if slices.Contains(id.Lingers, d.Name) && !wanted {
			still = append(still, d.Name)
		} else {
			out = append(out, d)
		}
	}
	id.Lingers = still
	return out
}

// without returns the list without one number.
func without(list []redoubt.DiskID, id redoubt.DiskID) []redoubt.DiskID {
	return slices.DeleteFunc(slices.Clone(list), func(k redoubt.DiskID) bool { return k == id })
}

// idsOf returns the IDs of the named disks, and skips unknown names.
func (id identity) idsOf(names []string) []redoubt.DiskID {
	return diskIDs(disksWhere(id.Disks, func(d redoubt.Disk) bool { return slices.Contains(names, d.Name) }))
}

func (id identity) disk(name string) (redoubt.Disk, bool) {
	for _, d := range id.Disks {
		if d.Name == name {
			return d, true
		}
	}
	return redoubt.Disk{}, false
}

// settled reports whether the group has a disk of that name whose content is its own:
// neither a new one nor one that is being added.
func (id *identity) settled(name string) bool {
	d, ok := id.disk(name)
	return ok && !slices.Contains(id.Joining, d.ID) && !slices.Contains(id.Foreign, d.ID)
}

// members are the disks that belong to points; those that are being added do not.
func (id identity) members() []redoubt.Disk {
	return disksWhere(id.Disks, func(d redoubt.Disk) bool { return !id.joins(d.ID) })
}

// joins reports whether the disk is being added.
func (id identity) joins(d redoubt.DiskID) bool { return slices.Contains(id.Joining, d) }

// added names a disk that is being added; empty if there is none.
func (id identity) added() string {
	for _, d := range id.Disks {
		if id.joins(d.ID) {
			return d.Name
		}
	}
	return ""
}

// foreign are the disks that are here for reverse replication alone.
func (id identity) foreign() []redoubt.Disk { return numbered(id.Disks, id.Foreign...) }

// leaving are the removed disks whose end the secondary may not know.
func (id identity) leaving() []redoubt.Disk { return numbered(id.Gone, id.Leaving...) }

// numbered returns the disks that have one of the numbers.
func numbered(disks []redoubt.Disk, ids ...redoubt.DiskID) []redoubt.Disk {
	return disksWhere(disks, func(d redoubt.Disk) bool { return slices.Contains(ids, d.ID) })
}

func writeIdentity(path string, id identity) error {
	b, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return err
	}
	return vfs.WriteAtomic(vfs.OS, path, append(b, '\n'))
}

// disksWhere returns the disks that match, in their order.
func disksWhere(disks []redoubt.Disk, match func(redoubt.Disk) bool) (out []redoubt.Disk) {
	for _, d := range disks {
		if match(d) {
			out = append(out, d)
		}
	}
	return out
}

// diskIndex returns the index of the disk with a number, or -1.
func diskIndex(disks []redoubt.Disk, id redoubt.DiskID) int {
	return slices.IndexFunc(disks, func(d redoubt.Disk) bool { return d.ID == id })
}
