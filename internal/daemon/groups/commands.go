package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/hook"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/source"
)

// Change is what a command says of a group. A disk without a name is named after its file.
type Change struct {
	Spec             // what it shall have, beside what it has
	Unset   []string // keys that the policy or the default says from now on
	Unlabel []string
}

// Create makes a group, durably, and serves it. If the host has the folder of a group of
// that name, it goes on with that. A refusal leaves nothing behind.
func (r *Registry) Create(ctx context.Context, how Adoption, s Spec) (Group, error) {
	return r.command(func() (record, error) { return r.create(ctx, how, s) })
}

// VetAgain returns the refusal that Create would give once the secondary site protects the group again.
// It changes nothing.
func (r *Registry) VetAgain(ctx context.Context, s Spec) error {
	_, err := r.command(func() (record, error) {
		rec := record{Spec: Spec{Name: s.Name}}.with(Change{Spec: s})
		if _, err := r.find(s.Name); err == nil {
			return rec, errGroupExists(s.Name)
		}
		if err := r.check(rec); err != nil {
			return rec, err
		}
		cfg := r.resolve(rec).source()
		cfg.Begun = false
		return rec, r.host.VetAgain(ctx, cfg)
	})
	return err
}

// Change changes a group that a command has made: all that c says, durably, or nothing.
// What the group has already is no change.
func (r *Registry) Change(c Change) (Group, error) {
	return r.command(func() (record, error) { return r.change(c) })
}

// Protect is Create, or Change if the group is there. Without a name it means the group that
// has one of the disks, else the one that is named as the host.
func (r *Registry) Protect(ctx context.Context, how Adoption, s Spec) (Group, error) {
	return r.command(func() (record, error) {
		if s.Name == "" {
			s.Name = r.groupFor(s.Disks)
		}
		if _, err := r.find(s.Name); err != nil {
			return r.create(ctx, how, s)
		}
		return r.change(Change{Spec: s})
	})
}

// Delete is source.Host.Remove for a group that a command has made. Its journal is
// deleted if the images have all that is in it.
func (r *Registry) Delete(ctx context.Context, name, by string, force bool) (was Group, out source.Removed, err error) {
	if !force {
		if err := r.vetRemoval(ctx, name, ""); err != nil {
			return was, out, err
		}
	}
	cleanUp := r.vmCleanup(name)
	was, err = r.command(func() (record, error) {
		rec, err := r.find(name)
		if err != nil {
			return rec, err
		}
		if rec.inFile {
			return rec, errInFile("delete group", name, "run `redoubt group unprotect "+name+"`, remove the group from the configuration file, and reload redoubtd")
		}
		if out, err = r.host.Remove(ctx, redoubt.GroupID(name), by, force); err != nil {
			return rec, err
		}
		r.at.Logger.Info("group deleted", "group", name, "by", by)
		if err = r.unblockVM(rec.Spec); err == nil && out.Unapplied != nil {
			return rec, r.forget(name)
		}
		if rec.Purge = true; err == nil {
			err = r.put(rec)
		}
		if err != nil { // it is a group still
			return rec, errors.Join(err, r.host.Add(r.resolve(rec).source(), func(*source.Group) error { return nil }))
		}
		return rec, r.purge(rec)
	})
	if err == nil {
		was.Leftover = cleanUp(ctx)
	}
	return was, out, err
}

// command does one thing at a time, and returns what is in force then.
func (r *Registry) command(do func() (record, error)) (Group, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return Group{}, errClosed()
	}
	if r.unread != nil {
		return Group{}, r.unread
	}
	if s, _ := read(r.store.main); s.Serial > r.serial {
		return Group{}, &redoubt.Error{Op: "change", Object: r.store.main, Err: fmt.Errorf("the list of groups on disk is newer than the one that redoubtd loaded at startup: %w", redoubt.ErrState),
			Hint: "data_dir may have been mounted after redoubtd started; reload redoubtd"}
	}
	serial := r.serial
	rec, err := do()
	if err != nil {
		return Group{}, blameUnit(err)
	}
	g := r.inForce(rec)
	g.Changed = r.serial != serial
	return g, nil
}

// Has reports whether the host has a group with the labels and settings of s. If s names disks,
// the group must have these and no others.
func (r *Registry) Has(s Spec) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	was, err := r.find(s.Name)
	sameDisks := len(s.Disks) == 0 || len(s.Disks) == len(was.Disks)
	return err == nil && sameDisks && !was.with(Change{Spec: s}).differsFrom(was)
}

func (r *Registry) find(name string) (record, error) {
	if i := r.index(name); i >= 0 && !r.records[i].Purge {
		return r.records[i], nil
	}
	return record{}, &redoubt.Error{Op: "find group", Object: name, Err: redoubt.ErrNotFound, Hint: "run `redoubt group list` to see the groups of this host"}
}

func errGroupExists(name string) error {
	return &redoubt.Error{Op: "create group", Object: name, Err: redoubt.ErrExists, Hint: "choose another name, or add a disk to the existing group with redoubt disk add"}
}

func errInFile(op, name, hint string) error {
	return &redoubt.Error{Op: op, Object: name, Err: fmt.Errorf("the group is defined in the configuration file: %w", redoubt.ErrState), Hint: hint}
}

func (r *Registry) create(ctx context.Context, how Adoption, s Spec) (record, error) {
	rec := record{Spec: Spec{Name: s.Name}}.with(Change{Spec: s})
	if _, err := r.find(s.Name); err == nil {
		return rec, errGroupExists(s.Name)
	}
	if i := r.index(s.Name); i >= 0 {
		if err := r.purge(r.records[i]); err != nil {
			return rec, err
		}
	}
	waiting, err := r.adoptable(ctx, s.Name, how)
	if err != nil {
		return rec, err
	}
	var notes []string
	if waiting != nil {
		rec, notes = r.restore(rec, waiting, how)
	}
	rec.Disks = r.withDefinition(rec.Spec)
	if err := r.check(rec); err != nil {
		return rec, err
	}
	if err := r.makeDefinition(rec.Spec); err != nil {
		return rec, err
	}
	defer func() {
		if _, err := r.find(rec.Name); err != nil {
			_ = r.removeDefinition(rec.Name) // an empty file that stays is used by the next attempt
		}
	}()
	cfg := r.resolve(rec).source()
	cfg.Begun, cfg.Adopted = false, waiting != nil && how.Required
	fresh, err := r.host.Vet(ctx, &cfg)
	if err == nil && waiting != nil {
		err = checkContent(rec.Disks, waiting, how)
	}
	if err == nil && fresh {
		err = r.put(record{Spec: rec.Spec, Purge: true})
	}
	if err != nil {
		return rec, err
	}
	err = r.host.Add(cfg, func(g *source.Group) error {
		if err := (Change{Spec: s}).refusal(g.Unapplied()); err != nil {
			return err
		}
		crashpoint.Here("groups.create.opened")
		if err := r.put(rec); err != nil {
			return err
		}
		if t, ok := g.Tenant().(preparer); ok && waiting != nil {
			t.Prepare(ctx)
		}
		return nil
	})
	if err != nil && fresh {
		err = errors.Join(err, r.purge(rec))
	}
	rec.notes = notes
	return rec, err
}

func (r *Registry) change(c Change) (record, error) {
	if err := r.dropRemoved(c.Name); err != nil {
		return record{}, err
	}
	was, err := r.find(c.Name)
	if err != nil {
		return was, err
	}
	for _, key := range c.Unset {
		if !slices.Contains(config.GroupKeys(), key) {
			return was, new(config.Group).Set(key, "") // which names the keys
		}
	}
	g, notServed := r.served(c.Name)
	if notServed != nil && len(c.Disks) > 0 {
		return was, notServed
	}
	if g != nil {
		was.Disks = was.disksOf(g) // the file may name one that was removed
	}
	rec := was.with(c)
	if !rec.differsFrom(was) {
		return was, nil
	}
	if was.inFile {
		return was, errInFile("change group", c.Name, "change the group in the configuration file, and reload redoubtd")
	}
	if err := cmp.Or(r.check(rec), checkSameCapture(was, rec)); err != nil {
		return was, err
	}
	err = r.commit(g, was, rec, c)
	now, _ := r.find(c.Name) // rec may be stored also after an error
	return now, errors.Join(err, r.host.Reconfigure(r.resolve(now).source()))
}

// commit stores a group's next record, with its new disks, if the group can take what c says.
// No setting is in force before: a lease that was lifted, or a write that was given up,
// cannot be taken back. g is nil if the group is not served.
func (r *Registry) commit(g *source.Group, was, rec record, c Change) error {
	cfg := r.resolve(rec).source()
	commit := func() error { return r.put(rec) }
	if g == nil {
		return commit()
	}
	if err := c.refusal(g.Try(cfg)); err != nil {
		return err
	}
	if added := cfg.Disks[len(was.Disks):]; len(added) > 0 {
		return g.AddDisks(added, commit)
	}
	return commit()
}

// refusal refuses what a command has said and the group cannot take. The journal's
// folder counts also when it is unsaid: the next start would look in another one.
// So do clients that are unset and would keep their access.
func (c Change) refusal(unapplied []source.Unapplied) error {
	for _, u := range unapplied {
		keepsAccess := u.Key == "nbd.clients" && slices.Contains(c.Unset, u.Key)
		if _, said := c.Settings[u.Key]; said || u.Key == "journal.dir" || keepsAccess {
			return &redoubt.Error{Op: "set", Object: u.Key, Err: u.Err}
		}
	}
	return nil
}

// check refuses a record that is wrong by itself, whatever becomes of the policy, or
// beside the others.
func (r *Registry) check(rec record) error {
	g, err := rec.said(r.cfg)
	if err == nil {
		err = valid(r.cfg, g)
	}
	if err != nil {
		return &redoubt.Error{Op: "check group", Object: rec.Name, Err: err, Hint: "all settings are described in docs/reference/configuration.md"}
	}
	return errors.Join(checkScripts(g), checkPlaces(r.cfg, g), r.claims(rec.Name).take(g))
}

// checkScripts refuses freeze scripts that a freeze would refuse.
func checkScripts(g config.Group) (err error) {
	if g.Hooks.Scripts != "" {
		_, err = hook.Dir(g.Hooks.Scripts).All()
	}
	return err
}

// with returns the record after a change; new disks come last.
func (rec record) with(c Change) record {
	rec.Labels, rec.Settings = edited(rec.Labels, c.Labels, c.Unlabel), edited(rec.Settings, c.Settings, c.Unset)
	for key, value := range rec.Settings {
		rec.Settings[key] = canonical(key, value)
	}
	for _, d := range c.Disks {
		rec.Disks = withDisk(rec.Disks, d)
	}
	return rec
}

// differsFrom compares the result of with to the record that it was made from.
func (rec record) differsFrom(was record) bool {
	return len(rec.Disks) != len(was.Disks) || !maps.Equal(rec.Labels, was.Labels) || !maps.Equal(rec.Settings, was.Settings)
}

func edited(m, set map[string]string, unset []string) map[string]string {
	out := map[string]string{}
	maps.Copy(out, m)
	for _, key := range unset {
		delete(out, key)
	}
	maps.Copy(out, set)
	return out
}
