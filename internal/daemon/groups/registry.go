package groups

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/source"
)

// Registry is the groups of a host: those of its configuration, and those that commands
// have made, which it keeps durably. It decides what is in force for each, and has the
// source.Host follow. Its methods may be called concurrently.
type Registry struct {
	cfg   *config.Config
	at    source.Config
	store store
	host  *source.Host
	site  *siteCopy
	vms   VMs // nil until UseVMs

	arrivals sync.Map // by group, the capture progress that Continue was given

	unread  error       // why the stored list is not known
	clashes error       // why groups of the file are left out
	blank   atomic.Bool // the host knows of no group, and of no list

	mu      waitlock.Mutex // held over a change, which may ask the secondary site
	serial  uint64
	records []record
	policy  Policy
	closed  bool

	spares spareScan
}

// load reads which groups the host has, and changes nothing. Of two that clash the stored one
// stays: it was there first, and its journal may have writes that its disks lack.
func load(c *config.Config, at source.Config) (r *Registry, stale string) {
	r = &Registry{cfg: c, at: at, store: storeOf(c, at), site: newSiteCopy()}
	var s stored
	s, stale, r.unread = r.store.load()
	r.serial, r.records = s.Serial, s.Groups
	taken := r.claims("")
	var inFile []record
	for _, g := range c.Source.Groups {
		if len(s.Groups) > 0 {
			if err := taken.take(g); err != nil {
				r.clashes = errors.Join(r.clashes, &redoubt.Error{Op: "use the configuration", Err: err,
					Hint: "remove the group from the configuration file and reload redoubtd, or first delete the conflicting group with redoubt group remove"})
				continue
			}
		}
		rec := record{Spec: Spec{Name: g.Name, Labels: g.Labels, Settings: g.Said}, inFile: true}
		for _, d := range g.Disks {
			rec.Disks = append(rec.Disks, Disk(d))
		}
		inFile = append(inFile, rec)
	}
	r.records = append(inFile, r.records...)
	r.site.publish(r.records)
	r.blank.Store(r.serial == 0 && len(r.records) == 0)
	return r, stale
}

// Open opens the groups of the source c under a policy, and completes what a crash has cut
// short. at is what Host returns, with all else that source.Open needs but the groups.
func Open(c *config.Config, at source.Config, p Policy) (*Registry, error) {
	at.Logger = cmp.Or(at.Logger, slog.New(slog.DiscardHandler))
	r, stale := load(c, at)
	r.policy, at.CaptureProgress = p, r.captureProgress
	var unfinished error
	if stale == r.store.main {
		at.Logger.Warn("the list of groups is missing, damaged or out of date; using its spare copy", "file", stale, "spare", r.store.spare, "hint", "check that data_dir is correct and mounted")
	}
	if stale != "" {
		unfinished = r.save(r.records)
	}
	for _, rec := range r.records {
		if rec.Purge {
			unfinished = errors.Join(unfinished, r.purge(rec))
		} else {
			at.Groups = append(at.Groups, r.resolve(rec).source())
		}
	}
	var err error
	if r.host, err = source.Open(at); err != nil {
		return nil, err
	}
	for _, rec := range r.groups() {
		unfinished = errors.Join(unfinished, r.dropRemoved(rec.Name))
	}
	if err := errors.Join(r.Trouble(), unfinished); err != nil {
		at.Logger.Error("problem with this host's list of groups", "err", err, "hint", redoubt.Hint(err))
	}
	return r, nil
}

// Host returns what runs the groups. It is the caller's to run, and to close after Close.
func (r *Registry) Host() *source.Host { return r.host }

// Close waits for a change that is under way, and refuses all that follow.
func (r *Registry) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
}

// Trouble returns why the host may have groups that it does not even list; nil if nothing
// speaks for that. It does not wait for a change.
func (r *Registry) Trouble() error {
	if err := errors.Join(r.unread, r.clashes); err != nil || !r.blank.Load() {
		return err
	}
	missed := func(why, hint string) error {
		return &redoubt.Error{Op: "read", Object: r.store.main, Err: fmt.Errorf("%s: %w", why, redoubt.ErrNotFound), Hint: hint}
	}
	if m := r.at.Unmounted(); m != "" {
		return missed(r.at.Fstab+" lists a file system for "+m+", but it is not mounted", "mount the file system, and reload redoubtd")
	}
	if found, _ := filepath.Glob(filepath.Join(r.cfg.DataDir, "groups", "*", "group.json")); len(found) > 0 {
		return missed("the list of groups is missing, although a group's data exists in "+filepath.Dir(found[0]),
			"restore the list of groups and reload redoubtd; or create the group again with the same name and disks, which reuses its journal; or remove the group's directory")
	}
	return nil
}

// SetPolicy has the running groups follow another policy. What cannot be applied is no
// error: InForce tells it.
func (r *Registry) SetPolicy(p Policy) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return errClosed()
	}
	r.policy = p
	for _, rec := range r.groups() {
		err = errors.Join(err, r.host.Reconfigure(r.resolve(rec).source()))
	}
	return err
}

func errClosed() error {
	return &redoubt.Error{Op: "change groups", Err: redoubt.ErrClosed, Hint: "redoubtd is stopping or reloading: try again"}
}

// InForce returns all groups, those of the file first. Do not change their labels and disks.
func (r *Registry) InForce() (out []Group) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, rec := range r.groups() {
		out = append(out, r.inForce(rec))
	}
	return out
}

func (r *Registry) inForce(rec record) Group {
	g := r.resolve(rec)
	var served *source.Group
	if served, g.Err = r.served(rec.Name); g.Err != nil {
		return g
	}
	g.Disks = rec.disksOf(served)
	for _, u := range served.Unapplied() {
		if want := g.Settings[u.Key]; want.From != FromDefault {
			g.Unapplied[u.Key] = Unapplied{want, u.Err.Error()}
		}
		g.Settings[u.Key] = Setting{canonical(u.Key, u.InForce), FromBefore}
	}
	return g
}

func (r *Registry) resolve(rec record) Group { return resolve(r.cfg, rec, r.policy) }

func (r *Registry) served(name string) (*source.Group, error) {
	return r.host.Group(redoubt.GroupID(name))
}

// groups returns the records that are groups.
func (r *Registry) groups() []record {
	return slices.DeleteFunc(slices.Clone(r.records), func(rec record) bool { return rec.Purge })
}

func (r *Registry) index(name string) int {
	return slices.IndexFunc(r.records, func(rec record) bool { return rec.Name == name })
}

// claims returns what all groups have but one.
func (r *Registry) claims(but string) claims {
	c := claims{}
	for _, rec := range r.records {
		if rec.Name != but {
			g, _ := rec.said(r.cfg)
			_ = c.take(g) // what has come to clash fails when it is opened
		}
	}
	return c
}

// put stores a record, in the place of the one of its name.
func (r *Registry) put(rec record) error {
	next := slices.Clone(r.records)
	if i := r.index(rec.Name); i >= 0 {
		next[i] = rec
		return r.save(next)
	}
	return r.save(append(next, rec))
}

func (r *Registry) forget(name string) error {
	return r.save(slices.DeleteFunc(slices.Clone(r.records), func(rec record) bool { return rec.Name == name }))
}

// purge removes the files of a group that is none, and then its record.
func (r *Registry) purge(rec record) error {
	if err := r.at.Purge(r.resolve(rec).source()); err != nil {
		return err
	}
	if err := errors.Join(r.unblockVM(rec.Spec), r.removeDefinition(rec.Name)); err != nil {
		return err
	}
	return r.forget(rec.Name)
}

// save makes the records durable, then known.
func (r *Registry) save(records []record) error {
	r.serial++ // also if it fails: the file may have been replaced
	b, err := stored{r.serial, slices.DeleteFunc(slices.Clone(records), func(rec record) bool { return rec.inFile })}.encode()
	if err == nil {
		err = write(r.store.main, b)
	}
	if err != nil {
		return &redoubt.Error{Op: "write", Object: r.store.main, Err: err, Hint: "check whether the file system is full or read-only"}
	}
	crashpoint.Here("groups.list.written")
	if err := write(r.store.spare, b); err != nil {
		r.at.Logger.Warn("cannot write the spare copy of the list of groups; without it, redoubtd may mistake an unmounted data_dir for a host with no groups", "err", err)
	}
	r.records = records
	r.site.publish(records)
	r.blank.Store(false)
	return nil
}
