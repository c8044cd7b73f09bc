package freeze

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/hook"
)

// Freezer freezes the applications of one group, one time after the other.
type Freezer struct {
	o    atomic.Pointer[Options]
	busy chan struct{} // holds one token while something is frozen

	mu     sync.Mutex
	closed bool
	now    *Frozen // what is frozen at present
}

// Open thaws what an earlier life has left frozen.
func Open(o Options) (*Freezer, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if err := o.validate(); err != nil {
		return nil, err
	}
	f := &Freezer{busy: make(chan struct{}, 1)}
	f.o.Store(&o)
	if o.Note == "" {
		return f, nil
	}
	n, err := loadNote(o.Note)
	if err != nil || n == nil {
		return f, err
	}
	o.Logger.Warn("redoubtd stopped while file systems or applications were frozen; thawing them now", "bookmark", n.Name, "mounts", n.Mounts, "scripts", n.Scripts)
	z := &Frozen{f: f, o: &o, name: n.Name, began: time.Now(), mounts: n.Mounts}
	for _, name := range n.Scripts {
		if s, err := o.Scripts.Find(name); err == nil {
			z.scripts = append(z.scripts, s)
		} else {
			z.missed = errors.Join(z.missed, &redoubt.Error{Op: "run the thaw script", Object: name, Err: err,
				Hint: "restore the script and restart redoubtd; or manually resume the application that the script paused, and remove " + o.Note})
		}
	}
	return f, z.thaw("redoubtd was restarted").Err
}

// SetOptions is for the freezes to come; one that is under way ends as it began.
// The note and the logger stay.
func (f *Freezer) SetOptions(o Options) error {
	was := f.o.Load()
	o.Note, o.Logger = was.Note, was.Logger
	if err := o.validate(); err != nil {
		return err
	}
	f.o.Store(&o)
	return nil
}

// Empty reports whether there is nothing to freeze.
func (f *Freezer) Empty() bool {
	o := f.o.Load()
	return o.Empty() && !o.guestAnswers()
}

// Freeze brings everything to rest. name is told to the scripts. If it returns
// an error everything is thawed again; the report says how the steps went. One
// Freeze at a time: a second one waits for the first's Thaw, or for ctx.
func (f *Freezer) Freeze(ctx context.Context, name string) (*Frozen, Report, error) {
	o := f.o.Load()
	return f.freeze(ctx, o, name, o.Mounts)
}

// FreezeUsed is Freeze of what is in use: a file system that is not mounted has
// written everything out. idle: nothing uses the disks, and a mount point may be gone
// altogether; it is taken for misspelt otherwise.
func (f *Freezer) FreezeUsed(ctx context.Context, name string, idle bool) (*Frozen, Report, error) {
	o := f.o.Load()
	var mounts []string
	for _, m := range o.Mounts {
		switch on, err := mounted(m); {
		case err != nil && !(idle && errors.Is(err, fs.ErrNotExist)):
			return nil, Report{}, mountError("freeze", m, err, "check the spelling of the path in source.groups[].hooks.mounts")
		case err != nil || !on:
			o.Logger.Info("not freezing a file system, because it is not mounted", "mount", m, "for", name)
		default:
			mounts = append(mounts, m)
		}
	}
	return f.freeze(ctx, o, name, mounts)
}

func (f *Freezer) freeze(ctx context.Context, o *Options, name string, mounts []string) (*Frozen, Report, error) {
	select {
	case f.busy <- struct{}{}:
	case <-ctx.Done():
		return nil, Report{}, &redoubt.Error{Op: "freeze for bookmark", Object: name, Err: fmt.Errorf("another freeze of this group is in progress: %w", redoubt.ErrUnavailable), Hint: "try again in a moment"}
	}
	z, err := f.begin(o, name, mounts)
	if err != nil {
		<-f.busy
		return nil, Report{}, err
	}
	if err := z.freeze(ctx); err != nil {
		r := z.Thaw()
		return nil, r, err
	}
	return z, z.report(), nil
}

// begin checks what can be checked, writes the note and starts the watchdog.
func (f *Freezer) begin(o *Options, name string, mounts []string) (*Frozen, error) {
	fail := func(err error) (*Frozen, error) { return nil, err }
	guest := o.guestAnswers()
	if o.Empty() && !guest {
		return fail(&redoubt.Error{Op: "freeze group", Object: o.Group, Err: fmt.Errorf("the group has no freeze hooks: %w", redoubt.ErrState), Hint: "set source.groups[].hooks in the configuration of the group's host; for a virtual machine, run qemu-guest-agent in the guest"})
	}
	var scripts []hook.Script
	if o.Scripts != "" {
		var err error
		if scripts, err = o.Scripts.All(); err != nil {
			return fail(err)
		}
		if len(scripts) == 0 && len(o.Mounts) == 0 && !guest {
			return fail(&redoubt.Error{Op: "freeze group", Object: o.Group, Err: redoubt.ErrState, Hint: "there is no script in " + string(o.Scripts)})
		}
	}
	for _, m := range mounts {
		if err := checkMount(m, append([]string{o.Note}, o.Own...)); err != nil {
			return fail(err)
		}
	}
	n := note{Version: 1, Group: o.Group, Name: name, Mounts: mounts}
	for _, s := range scripts {
		n.Scripts = append(n.Scripts, s.Name)
	}
	z := &Frozen{f: f, o: o, name: name, todo: scripts, guest: guest, toFreeze: mounts}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return fail(&redoubt.Error{Op: "freeze group", Object: o.Group, Err: redoubt.ErrClosed})
	}
	if err := n.save(o.Note); err != nil {
		return fail(err)
	}
	z.began = time.Now()
	f.now = z
	z.watchdog = time.AfterFunc(o.Hold, func() { z.thaw("the freeze took longer than " + o.Hold.String()) })
	return z, nil
}

// Frozen returns since when something has been frozen, and whether there is.
func (f *Freezer) Frozen() (time.Time, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.now == nil {
		return time.Time{}, false
	}
	return f.now.began, true
}

// Close thaws what is frozen and refuses to freeze again.
func (f *Freezer) Close() error {
	f.mu.Lock()
	f.closed = true
	z := f.now
	f.mu.Unlock()
	if z == nil {
		return nil
	}
	return z.thaw("redoubtd is stopping").Err
}

// ended is called once everything that can be thawed is. The note stays if
// something could not be: the next start tries again.
func (f *Freezer) ended(z *Frozen, err error) error {
	if err == nil {
		err = removeNote(z.o.Note)
	} else {
		err = errors.Join(err, errNoteStays)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.now == z {
		f.now = nil
		<-f.busy
	}
	return err
}

var errNoteStays = errors.New("redoubtd tries to thaw again at its next start")
