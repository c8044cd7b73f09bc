package source

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// Vet returns what speaks against one more group, here or at a secondary that answers.
// It changes nothing but cfg, in which it notes for Add what the secondary has. fresh
// says that the host has nothing of such a group; else Add goes on with what it has.
func (h *Host) Vet(ctx context.Context, cfg *GroupConfig) (fresh bool, err error) {
	return h.vet(ctx, cfg, false)
}

// VetAgain is Vet for a group that the secondary site is about to protect again.
func (h *Host) VetAgain(ctx context.Context, cfg GroupConfig) error {
	_, err := h.vet(ctx, &cfg, true)
	return err
}

func (h *Host) vet(ctx context.Context, cfg *GroupConfig, again bool) (fresh bool, err error) {
	if err := h.cfg.Check(*cfg); err != nil {
		return false, err
	}
	g := newGroup(&h.cfg, *cfg)
	defer g.end()
	if err := g.vetImages(cfg.Disks); err != nil {
		return false, err
	}
	if !vacant(g.folder()) {
		return false, nil
	}
	if !vacant(g.journalDir()) {
		return false, &redoubt.Error{Op: "create a journal in", Object: g.journalDir(), Err: redoubt.ErrExists, Hint: "journal.dir of a new group must be an empty directory, or not exist yet"}
	}
	cfg.earlier, err = g.contact.vetName(ctx, again)
	return true, err
}

// vetImages refuses an image for which another group has left a journal. That may have
// writes which the image lacks, and would be replayed over newer ones.
func (c *core) vetImages(disks []DiskConfig) error {
	for other, id := range c.host.storedGroups {
		if other == c.cfg.Name {
			continue
		}
		for _, d := range withImages(disks) {
			if m, ok, _ := markImage(d.Path); ok && id.markedAs(m) != "" {
				return &redoubt.Error{Op: "protect", Object: d.Path, Err: obstacle("the journal of group %s still exists, and may hold writes for this image", other),
					Hint: fmt.Sprintf("to apply the writes, create group %s again with its disks and then delete it, but only if no other group has used the image in the meantime; to discard the writes, remove %s", other, c.host.groupDir(other))}
			}
		}
	}
	return nil
}

// vacant reports whether nothing lies at dir, or in it.
func vacant(dir string) bool {
	entries, err := os.ReadDir(dir)
	return errors.Is(err, fs.ErrNotExist) || err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" })
}

// vetName refuses a name under which the secondary would take nothing. A group of this host
// that is protected there is no obstacle: so a host that was lost gets it back, with the same
// disks. earlier is what the secondary says of it. An adoption fails without that answer: the
// disks would be numbered in the order of the configuration, and the secondary would refuse them.
// With again, an unprotected group counts as protected.
func (c *contact) vetName(ctx context.Context, again bool) (earlier *ship.Welcome, err error) {
	name := string(c.cfg.Name)
	var answer atomic.Pointer[ship.Welcome]
	err = c.anyTarget(ctx, ship.Hello{Group: c.cfg.Name, Source: c.host.Name}, func(_ string, w ship.Welcome) error {
		answer.Store(&w)
		return nil
	})
	switch w := answer.Load(); {
	case err == nil && w.State == stateUnprotected && !again:
		return nil, &redoubt.Error{Op: "create group", Object: name, Err: fmt.Errorf("the secondary site still has an earlier group of that name: %w", redoubt.ErrExists),
			Hint: fmt.Sprintf("choose another name (redoubt protect --group NAME). To reuse the earlier group's disks and recovery points instead, run redoubt group protect %[1]s at the secondary site, repeat this command, then run redoubt resync %[1]s at the secondary site. "+
				"To delete the earlier group and its recovery points, run at the secondary site: redoubt group unprotect %[1]s --delete-points, then redoubt group forget %[1]s. "+
				"If you have done that, redoubt request list shows there when the name will be free", name)}
	case errors.Is(err, redoubt.ErrExists):
		return nil, &redoubt.Error{Op: "create group", Object: name, Err: fmt.Errorf("another host has a group of that name: %w", redoubt.ErrExists),
			Hint: "group names must be unique at the secondary site: choose another name (redoubt protect --group NAME)"}
	case err == nil && !sameDisks(c.cfg.Disks, w.Disks):
		var disks []string
		for _, d := range w.Disks {
			disks = append(disks, fmt.Sprintf("%s=PATH of %d bytes", d.Name, d.Size))
		}
		return nil, &redoubt.Error{Op: "create group", Object: name, Err: fmt.Errorf("the secondary site has a group of that name with different disks: %w", redoubt.ErrExists),
			Hint: "choose another name (redoubt protect --group NAME), or list all disks of that group: " + strings.Join(disks, ", ")}
	case err == nil:
		return w, nil
	case c.cfg.Adopted:
		return nil, &redoubt.Error{Op: "adopt group", Object: name, Err: fmt.Errorf("cannot get the group's disks from the secondary site: %w", err), Hint: "check the connection, and try again"}
	}
	return nil, nil
}

// sameDisks reports whether a new group would have the disks that the secondary knows, in any order.
func sameDisks(disks []DiskConfig, there []redoubt.Disk) bool {
	sizes := map[string]uint64{}
	for _, d := range there {
		sizes[d.Name] = d.Size
	}
	return len(disks) == len(there) && !slices.ContainsFunc(disks, func(d DiskConfig) bool {
		want, ok := sizes[d.Name]
		delete(sizes, d.Name)
		size, err := sizeOf(d, false)
		return !ok || err != nil || size != want
	})
}

// Add opens one more group, and runs it if accept, which sees it before the secondary does,
// returns nil. After an error it is closed; Purge removes its files. Calls of Add, Remove
// and Close come one after the other.
func (h *Host) Add(cfg GroupConfig, accept func(*Group) error) error {
	if _, err := h.slot(cfg.Name); err == nil {
		return &redoubt.Error{Op: "create group", Object: string(cfg.Name), Err: redoubt.ErrExists}
	}
	g, err := openGroup(&h.cfg, cfg)
	if err != nil {
		return err
	}
	g.Reconfigure(cfg)
	if err := accept(g); err != nil {
		return errors.Join(err, g.closeForGood())
	}
	s := &slot{name: cfg.Name, cfg: cfg, group: g}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.slots = append(slices.Clip(h.slots), s)
	h.start(s)
	return nil
}

// Unmounted returns a mount point of Fstab that DataDir needs, and that nothing is mounted
// on; empty if there is none.
func (c *Config) Unmounted() string { return c.unmounted(c.storeDir()) }
