package source

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// Branch is a tail of writes that only this side had when the secondary took
// over. It is kept until it is dropped.
type Branch struct {
	ID string `json:"id"` // see package branchid
	journal.BranchInfo
	// Base identifies the recovery point that the branch begins at. It is zero if that is unknown.
	Base ship.Fingerprint `json:"base,omitzero"`
	// HostDisks are the disks that the host had when it saved the branch. It is nil if that is unknown.
	HostDisks []redoubt.Disk `json:"host_disks,omitempty"`
}

// branches are the folders with the tails that were kept.
type branches struct {
	*core
	authority *authority
	contact   *contact
}

const (
	branchFolder = "branches"
	droppedMark  = ".dropped" // on a folder that is being deleted
)

func (br *branches) dir(id string) string {
	return filepath.Join(br.folder(), branchFolder, id)
}

// save keeps the journal's records behind after, and returns the folder.
// If an earlier attempt has kept them, it stays.
func (br *branches) save(id string, after redoubt.LSN) (string, error) {
	dir := br.dir(id)
	info, err := br.journal.SaveBranch(dir, after)
	if errors.Is(err, redoubt.ErrExists) {
		return dir, nil
	}
	if err != nil {
		return "", err
	}
	return dir, noteBranch(dir, info)
}

// noteBranch keeps what a branch holds beside it, so that a list need not read
// the branch.
func noteBranch(dir string, info journal.BranchInfo) error { return writeJSON(dir+".json", info) }

// list returns the branches, by epoch and fork. The error wraps
// redoubt.ErrCorrupt if one cannot be read.
func (br *branches) list() ([]Branch, error) {
	es, err := os.ReadDir(br.dir(""))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var out []Branch
	for _, e := range es {
		if !e.IsDir() || !branchid.Parse(e.Name()).AtHost() {
			continue
		}
		info, err := br.info(e.Name())
		if err != nil {
			return nil, err
		}
		base, err := br.base(e.Name())
		if err != nil {
			return nil, err
		}
		out = append(out, Branch{ID: e.Name(), BranchInfo: info, Base: base.Fingerprint, HostDisks: base.HostDisks})
	}
	slices.SortFunc(out, func(a, b Branch) int { return a.After.Compare(b.After) })
	return out, nil
}

func (br *branches) info(id string) (info journal.BranchInfo, err error) {
	dir := br.dir(id)
	if found, _ := readJSON(dir+".json", &info, "read", ""); found {
		return info, nil
	}
	// A crash came before the note, or an older redoubtd wrote none.
	if info, err = journal.DescribeBranch(dir, journal.Options{Logger: br.log}); err != nil {
		return info, err
	}
	return info, noteBranch(dir, info)
}

// find returns a branch by its ID, which may come from a peer.
func (br *branches) find(op, id string) (Branch, error) {
	bs, err := br.list()
	if err != nil {
		return Branch{}, err
	}
	i := slices.IndexFunc(bs, func(b Branch) bool { return b.ID == id })
	if i < 0 {
		return Branch{}, &redoubt.Error{Op: op, Object: string(br.cfg.Name) + "/" + id, Err: redoubt.ErrNotFound, Hint: "run `redoubt branch list` to see the branches"}
	}
	return bs[i], nil
}

// read calls fn with the branch's writes in order, at most about a
// mebibyte at a time. They are valid during the call only.
func (br *branches) read(ctx context.Context, id string, fn func([]redoubt.Write) error) error {
	b, err := br.find("read branch", id)
	if err != nil {
		return err
	}
	j, err := journal.OpenBranch(br.dir(id), journal.Options{Logger: br.log})
	if err != nil {
		return err
	}
	const batch = 1 << 20
	var ws []redoubt.Write
	bytes := 0
	send := func() error {
		if len(ws) == 0 {
			return nil
		}
		err := errors.Join(ctx.Err(), fn(ws))
		ws, bytes = ws[:0], 0
		return err
	}
	err = j.Replay(b.First, func(w *redoubt.Write) error {
		ws, bytes = append(ws, *w), bytes+len(w.Data)
		if bytes < batch && len(ws) < 1024 {
			return nil
		}
		return send()
	})
	if err == nil {
		err = send()
	}
	return errors.Join(err, j.Close())
}

// drop deletes a branch for good.
func (br *branches) drop(id string) (Branch, error) {
	br.authority.step.Lock()
	defer br.authority.step.Unlock()
	b, err := br.find("drop branch", id)
	if err != nil {
		return b, err
	}
	dir := br.dir(id)
	if r := br.authority.Role(); r.Branch == dir { // status must not name it any more
		r.Branch = ""
		if err := br.authority.amend(r); err != nil {
			return b, err
		}
	}
	if err := os.Rename(dir, dir+droppedMark); err != nil {
		return b, err
	}
	if err := vfs.OS.SyncDir(filepath.Dir(dir)); err != nil {
		return b, err
	}
	br.log.Warn("branch dropped", "branch", id, "records", b.Records, "bytes", b.Bytes)
	return b, errors.Join(os.Remove(dir+".json"), os.RemoveAll(dir+baseSuffix), br.sweep())
}

// sweep finishes what a crash has left of a drop.
func (br *branches) sweep() error {
	es, err := os.ReadDir(br.dir(""))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range es {
		if strings.HasSuffix(e.Name(), droppedMark) {
			err = errors.Join(err, os.RemoveAll(br.dir(e.Name())))
		}
	}
	return err
}
