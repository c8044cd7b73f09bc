package source

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

const (
	// inspectEvery is how often the images are inspected.
	inspectEvery = 5 * time.Second
	// repeatEvery is how often the verifier hears again of an image that stays attached
	// to a loop device, or stays too short.
	repeatEvery = time.Minute
)

// ImageProblem is a condition of an image or the journal that no comparison of content can clear.
// It is reported for as long as it lasts.
type ImageProblem struct {
	Code string // image-missing, image-truncated, image-in-use or journal-missing
	Text string
	Hint string
}

func imageProblem(r health.Reason) ImageProblem {
	return ImageProblem{Code: r.Code, Text: r.Text, Hint: r.Hint}
}

// ImageProblems returns what the last inspection of the group's images has found.
func (g *Group) ImageProblems() []ImageProblem {
	in := g.interference
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.problems)
}

// interference watches a group's images for changes that did not go through the journal,
// and reports them to the verifier, which compares the content. This file covers the time
// while the group is open, and offline.go the time while it was closed.
type interference struct {
	*core
	authority *authority
	exports   *exports
	verify    *verifier

	store string // ID of the folder of groups
	start uint64 // the number of this start; 0 before begin and after close

	powerCuts PowerCuts // set by begin

	recorded    imageState  // as last stored; guarded by inspecting after begin
	spare       trace       // likewise
	savedDoubts spareDoubts // likewise

	journalDetached atomic.Bool // at the last inspection

	inspecting sync.Mutex // held by inspect; guards the fields of each watchedImage

	mu       sync.Mutex
	images   map[redoubt.DiskID]*watchedImage
	problems []ImageProblem
}

// watchedImage is an image and what is known and reported of it.
type watchedImage struct {
	*blockdev.Image
	last       blockdev.Inspection
	written    redoubt.LSN // the image held every record up to this one before that inspection
	noted      trace       // by noteProgress
	cause      string      // a suspicion that the verifier has not recorded yet
	unsure     bool        // the same for a pass without a warning
	reportedAt time.Time
}

// watch adds the image of a disk.
func (in *interference) watch(id redoubt.DiskID, im *blockdev.Image) error {
	if err := im.Watch(in.host.monitor); errors.Is(err, errors.ErrUnsupported) {
		in.log.Warn("writes to the image by other programs may go unnoticed while redoubtd is also writing to it", "err", err, "hint", redoubt.Hint(err))
	} else if err != nil {
		return err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.images[id] = &watchedImage{Image: im}
	return nil
}

// run inspects the images until ctx is done.
func (in *interference) run(ctx context.Context) {
	for ctx.Err() == nil {
		in.refresh()
		if in.journalDetached.Load() {
			_ = in.disks.Drain(ctx) // saves the writes that were flushed earlier; the status shows a failure
		}
		_ = uptime.Sleep(ctx, inspectEvery)
	}
}

// refresh inspects the images and updates their traces.
func (in *interference) refresh() {
	if err := in.inspect(); err != nil {
		in.complain("cannot record that an image was changed by another program", "err", err)
	}
	in.noteProgress()
}

func (in *interference) watched() map[redoubt.DiskID]*watchedImage {
	in.mu.Lock()
	defer in.mu.Unlock()
	return maps.Clone(in.images)
}

// inspect looks at each image once. What it cannot report is tried again by the next call.
func (in *interference) inspect() (err error) {
	in.inspecting.Lock()
	defer in.inspecting.Unlock()
	var problems []ImageProblem
	var written redoubt.LSN
	if in.disks != nil { // nil if the group fails to open
		written = in.disks.Written()
	}
	images := in.watched()
	for _, d := range in.authority.identity().Disks {
		if im := images[d.ID]; im != nil {
			im.written = written
			im.take(im.Inspect(), in.host.Now())
			err = errors.Join(err, in.report(d.ID, im), in.recordDetached(d.ID, im.last.Detached))
			problems = append(problems, in.problemsOf(d, im)...)
		}
	}
	if err := in.saveDoubts(); err != nil {
		in.complain("cannot record outside data_dir which images were changed; that is forgotten if the journal is lost", "err", err)
	}
	detached := in.journal.Detached()
	in.journalDetached.Store(detached)
	if in.disks != nil {
		in.disks.SetWriteThrough(detached)
	}
	if detached {
		problems = append(problems, imageProblem(health.JournalMissing.New(in.journalDir())))
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, p := range problems {
		if !slices.Contains(in.problems, p) {
			in.log.Error(p.Text, "hint", p.Hint)
		}
	}
	in.problems = problems
	return err
}

// take decides what the verifier must hear of an inspection.
func (im *watchedImage) take(now blockdev.Inspection, at time.Time) {
	repeat := at.Sub(im.reportedAt).Abs() >= repeatEvery
	switch before := im.last; {
	case now.Missing > 0 && (before.Missing == 0 || repeat):
		im.cause = "was truncated"
	case now.Loop != "" && (before.Loop == "" || repeat):
		im.cause = "is attached to " + now.Loop
	case now.Loop == "" && before.Loop != "":
		im.cause = "was attached to " + before.Loop
	case now.Written != "" && now.Loop == "":
		im.cause = now.Written
	}
	im.last, im.unsure = now, im.unsure || now.Unsure
}

func (in *interference) report(id redoubt.DiskID, im *watchedImage) error {
	if im.cause != "" {
		if err := in.verify.report(trust.ObservedChange, "image "+im.Path()+" "+im.cause, id); err != nil {
			return err
		}
		im.cause, im.reportedAt = "", in.host.Now()
	}
	if im.unsure {
		if err := in.verify.reportWeakSign("image "+im.Path()+" was enlarged or may have been written to by another program", id); err != nil {
			return err
		}
		im.unsure = false
	}
	return nil
}

func (in *interference) problemsOf(d redoubt.Disk, im *watchedImage) (out []ImageProblem) {
	add := func(r health.Reason) { out = append(out, imageProblem(r)) }
	now, path := im.last, im.Path()
	switch {
	case !now.Detached:
	case now.Name == "":
		// The hint copies the export and not the open file, which lacks what is only in the journal.
		add(health.ImageDeleted.New(path, d.Name, in.exports.socket, shell.Word(path)))
	default:
		add(health.ImageMoved.New(path, d.Name, now.Name))
	}
	if now.Missing > 0 {
		add(health.ImageTruncated.For(in.cfg.Name, path, d.Name, now.Missing, d.Size))
	}
	switch {
	case now.Loop == "":
	case len(now.Mounts) == 0:
		add(health.ImageAttached.New(path, d.Name, now.Loop))
	default:
		words := make([]string, len(now.Mounts))
		for i, mount := range now.Mounts {
			words[i] = shell.Word(mount)
		}
		add(health.ImageMounted.New(path, d.Name, strings.Join(words, " "), now.Loop))
	}
	return out
}
