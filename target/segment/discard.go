package segment

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Discard forgets shards that are no longer needed. Nothing is written: after a
// restart they are back until they are discarded again, or their file is gone.
// Their space comes back with Reclaim.
func (l *Log) Discard(ids ...ID) error {
	for _, id := range ids {
		if err := l.Forget(id); err != nil {
			return err
		}
	}
	return nil
}

// Usage is what the sealed files of a Log hold.
type Usage struct {
	Bytes int64 // of the files, without their holes
	Live  int64 // of these, of records that are still needed, and what lists them
}

// Usage adds up the sealed files. What was dead before the log was opened counts
// as live until it is discarded again, or Each has passed it.
func (l *Log) Usage() Usage {
	var u Usage
	for _, f := range l.sealed() {
		u.Bytes += f.bytes
		u.Live += f.live
	}
	return u
}

// fill says how much of a sealed file is needed.
type fill struct {
	file        *logFile
	bytes, live int64
	dead, tombs bool
	newest      bool // It cannot be deleted yet, because its number must not be used again.
}

// fills lists the sealed files, oldest first.
func (l *Log) fills() (out []fill) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for i, n := range slices.Sorted(maps.Keys(l.files)) {
		if f := l.files[n]; f.list != nil {
			out = append(out, fill{file: f, bytes: f.bytes - l.freed(f.list), live: f.list.live(), dead: f.list.deadCount > 0, tombs: f.list.tombs > 0,
				newest: i == len(l.files)-1})
		}
	}
	return out
}

// sealed lists the sealed files but the newest file, oldest first.
func (l *Log) sealed() []fill {
	return slices.DeleteFunc(l.fills(), func(f fill) bool { return f.newest })
}

// leastGain is the part of a file that must be dead for it to be copied, however small the slack.
const leastGain = 0.002

// Reclaim frees the dead records of the emptiest sealed file, and returns how many bytes that was,
// or 0 if too little is dead. It punches holes once a third of the fraction slack of all sealed
// files is dead. A nearly empty file is copied and deleted instead, if there is room. Without holes,
// files are copied once the whole fraction is dead. throttle is called with the bytes of each copied record.
// A file with tombstones is deleted only when it is the oldest. One call at a time.
func (l *Log) Reclaim(ctx context.Context, slack float64, throttle func(n int64)) (int64, error) {
	files := l.sealed()
	if l.full.Load() { // No next file may come until the newest one has been freed.
		files = l.fills()
	}
	var bytes, live int64
	for i := range files {
		bytes, live = bytes+files[i].bytes, live+files[i].live
	}
	exceeds := func(slack float64) bool { return float64(bytes-live) > slack*float64(bytes) }
	holes := exceeds(slack/3) && l.canPunch(files[0].file)
	// Tombstones count as long as an older file may hold what they delete.
	mustStay := func(f *fill) bool { return f.tombs && f != &files[0] }
	var best *fill
	for i := range files {
		f := &files[i]
		candidate := !mustStay(f)
		if holes {
			candidate = f.dead || candidate && f.live == 0 && !f.newest
		}
		if candidate && (best == nil || float64(f.live)*float64(best.bytes) < float64(best.live)*float64(f.bytes)) {
			best = f
		}
	}
	if best == nil || ctx.Err() != nil {
		return 0, ctx.Err()
	}
	if holes && best.dead && (mustStay(best) || best.newest || best.live > l.o.FileSize/sparseAt) {
		if done, err := l.punch(best.file); done || err != nil && !vfs.IsNoSpace(err) {
			return best.bytes - l.used(best.file), err
		}
	}
	if cheap := best.live == 0 || holes && best.dead; !cheap || mustStay(best) {
		if !exceeds(slack) {
			return 0, nil
		}
		if least := max(slack, leastGain); mustStay(best) || float64(best.bytes-best.live) <= least*float64(best.bytes) {
			if !exceeds(least) {
				return 0, nil
			}
			best = &files[0]
		}
	}
	if err := l.moveOut(ctx, best.file.number, throttle); vfs.IsNoSpace(err) && holes && best.dead {
		if done, err := l.punch(best.file); done {
			return best.bytes - l.used(best.file), err
		}
		return 0, err
	} else if err != nil {
		return 0, err
	}
	if slices.ContainsFunc(l.fills(), func(f fill) bool { return f.file == best.file && f.newest }) {
		// A record that deletes nothing makes the writer start another file.
		if err := l.submit(ctx, &request{h: newTombstone(ID{Group: "reclaim"})}); err != nil {
			return 0, err
		}
	}
	return best.bytes, l.removeFile(best.file.number)
}

func (l *Log) used(f *logFile) int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return f.bytes - l.freed(f.list)
}

// moveOut writes the live records of a file anew.
func (l *Log) moveOut(ctx context.Context, file uint64, throttle func(n int64)) error {
	infos, err := l.InFile(file)
	if err != nil {
		return err
	}
	for _, i := range infos {
		from, _, err := l.newest(i.ID)
		if err != nil {
			return err
		}
		if from == nil || from.t.file.number != file || from.h.Type != typeShard {
			continue // discarded or put anew meanwhile
		}
		head, err := l.ReadHead(i.ID)
		var data []byte
		if err == nil {
			data, err = l.ReadRange(i.ID, 0, i.ShardLen)
		}
		switch {
		case IsDamage(err):
			if err := l.moveDamaged(ctx, &i, from, err); err != nil {
				return err
			}
			continue
		case errors.Is(err, redoubt.ErrNotFound): // discarded meanwhile
			continue
		case err != nil:
			return err
		}
		r, err := l.newRequest(&Shard{ID: i.ID, K: i.K, M: i.M, Size: i.Size, Head: head, Data: data})
		if err != nil {
			return err
		}
		r.from = from
		err = l.submit(ctx, r)
		if r.free(); err != nil {
			return err
		}
		throttle(int64(len(head) + len(data)))
	}
	return nil
}

// removeFile deletes a file of which nothing is live.
func (l *Log) removeFile(n uint64) error {
	left, err := l.InFile(n)
	if err == nil && len(left) > 0 { // put there again? a sealed file takes nothing: a bug, not a race
		err = fmt.Errorf("the file still holds shard %s, which is in use: %w", left[0].ID, redoubt.ErrState)
	}
	if err != nil {
		return &redoubt.Error{Op: "remove shard log file", Object: logFiles.Name(l.dir, n), Err: err}
	}
	l.mu.Lock()
	f := l.files[n]
	l.bytes -= f.bytes
	delete(l.files, n)
	l.shape++
	if l.removed++; l.removed > 64+len(l.files) {
		l.purge()
	}
	l.mu.Unlock()
	l.directories.Remove(f.list.id)
	err = l.o.FS.Remove(logFiles.Name(l.dir, n))
	if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	if err == nil {
		err = l.o.FS.SyncDir(l.dir)
	}
	return errors.Join(err, f.Close())
}

// purge forgets where files lay that are gone. l.mu is held.
func (l *Log) purge() {
	l.removed = 0
	numbers := slices.Sorted(maps.Keys(l.files))
	l.ranges.purge(func(first, last uint64) bool {
		i, _ := slices.BinarySearch(numbers, first)
		return i < len(numbers) && numbers[i] <= last
	})
}
