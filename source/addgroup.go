package source

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// Vet returns what speaks against one more group, here or at a secondary that answers.
// It changes nothing. fresh says that the host has nothing of such a group; else Add goes
// on with what it has.
func (h *Host) Vet(ctx context.Context, cfg GroupConfig) (fresh bool, err error) {
	if err := h.cfg.Check(cfg); err != nil {
		return false, err
	}
	g := newGroup(&h.cfg, cfg)
	defer g.end()
	if !vacant(g.folder()) {
		return false, nil
	}
	if !vacant(g.journalDir()) {
		return false, &redoubt.Error{Op: "make a journal in", Object: g.journalDir(), Err: redoubt.ErrExists, Hint: "journal.dir of a new group is an empty folder, or is not there yet"}
	}
	return true, g.contact.vetName(ctx)
}

// vacant reports whether nothing lies at dir, or in it.
func vacant(dir string) bool {
	entries, err := os.ReadDir(dir)
	return errors.Is(err, fs.ErrNotExist) || err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" })
}

// vetName refuses a name under which the secondary would take nothing. A group of this host
// that is protected there is no obstacle: so a host that was lost gets it back.
func (c *contact) vetName(ctx context.Context) error {
	name := string(c.cfg.Name)
	err := c.anyTarget(ctx, ship.Hello{Group: c.cfg.Name, Source: c.host.Name}, func(_ string, w ship.Welcome) error {
		if w.State != stateUnprotected {
			return redoubt.ErrState
		}
		return nil
	})
	switch {
	case err == nil:
		return &redoubt.Error{Op: "create group", Object: name, Err: fmt.Errorf("the secondary keeps an earlier group of that name: %w", redoubt.ErrExists),
			Hint: "choose another name (redoubt protect --group NAME); or give up its recovery points, at the secondary: redoubt group unprotect " + name + " --delete-points, then redoubt group forget " + name}
	case errors.Is(err, redoubt.ErrExists):
		return &redoubt.Error{Op: "create group", Object: name, Err: fmt.Errorf("another host has a group of that name: %w", redoubt.ErrExists),
			Hint: "names are unique at the secondary site: choose another one (redoubt protect --group NAME)"}
	}
	return nil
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
