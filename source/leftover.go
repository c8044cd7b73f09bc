package source

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

// After a crash, an image lacks acknowledged writes that only the journal has. If the group
// then leaves the configuration, nothing applies them. Doing so unasked is not safe either,
// because the image may have been used directly since. So the journal is kept and reported,
// and no other group may serve the image.

// leftover returns an error if a group that is not open has writes that its images may lack.
func (c *Config) leftover(name redoubt.GroupID, id identity) error {
	dir := cmp.Or(id.JournalDir, filepath.Join(c.groupDir(name), "journal"))
	unapplied, err := journal.HasUnapplied(dir)
	why := obstacle("the group's journal holds acknowledged writes that its images may lack")
	switch {
	case errors.Is(err, redoubt.ErrNotFound), err == nil && !unapplied:
		return nil
	case err != nil:
		why = obstacle("the group's images may lack acknowledged writes, and its journal cannot be read (%v)", err)
	}
	return &redoubt.Error{Op: "check the leftover journal of group", Object: string(name), Err: why,
		Hint: fmt.Sprintf("do not use the images yet. To apply the writes to the images, temporarily configure or create group %s again with the same disks; once redoubtd serves those disks, you can remove the group. "+
			"An image that was changed in the meantime is kept, and the writes become a branch. To discard the writes, remove %s instead", name, c.groupDir(name))}
}

// findLeftovers looks at the folders of groups that this host does not run.
func (h *Host) findLeftovers() {
	found := map[redoubt.GroupID]error{}
	for name, id := range h.cfg.storedGroups {
		if _, err := h.slot(name); err == nil {
			continue
		}
		if err := h.cfg.leftover(name, id); err != nil {
			found[name] = err
			h.cfg.Logger.Error("the images of a group that is no longer configured may lack acknowledged writes", "err", err, "hint", redoubt.Hint(err))
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.leftovers = found
}

// Leftovers returns an error, with a hint, for each group that this host no longer runs and
// whose journal holds writes that its images may lack.
func (h *Host) Leftovers() (out []error) {
	h.mu.Lock()
	found := h.leftovers
	h.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if _, err := h.slot(name); err != nil && !vacant(h.cfg.groupDir(name)) {
			out = append(out, found[name])
		}
	}
	return out
}

// checkLeftovers refuses a new disk whose image lacks writes of another group, as it does
// when a group is renamed in the configuration after a crash.
func (o *opening) checkLeftovers() error {
	for _, d := range withImages(o.cfg.Disks) {
		if _, old := o.id.disk(d.Name); old {
			continue
		}
		m, ok, err := markImage(d.Path)
		if err != nil {
			return err
		}
		for other, id := range o.host.storedGroups {
			unconfigured := other != o.cfg.Name && !o.host.configured(other)
			if !ok || !unconfigured || id.markedAs(m) == "" {
				continue
			}
			if err := o.host.leftover(other, id); err != nil {
				return &redoubt.Error{Op: "open disk", Object: d.Path, Err: err}
			}
		}
	}
	return nil
}

// configured reports whether the host was started with a group.
func (c *Config) configured(name redoubt.GroupID) bool {
	return slices.ContainsFunc(c.Groups, func(g GroupConfig) bool { return g.Name == name })
}
