package export

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// An instance is encrypted if its group is when its files are created. It keeps that choice and its
// key for life, so neither turning encryption on nor rotating keys affects it.
//
// The parameters from which its key is derived are stored twice: in the spec, and in the journal's
// directory. Losing one small file therefore does not make unreplicated writes unreadable. The
// journal is opened before the overlays, and its checksums reject any other key.

// fileKey encrypts the files of one instance. The zero value leaves them unencrypted.
type fileKey struct{ key *secret.Key }

// journalFS returns the file system for the instance's journal.
func (k fileKey) journalFS() vfs.FS {
	if k.key == nil {
		return vfs.OS
	}
	return cryptfs.New(vfs.OS, *k.key)
}

// content returns the plaintext of f. Closing either closes both.
func (k fileKey) content(f vfs.File) vfs.File {
	if k.key == nil {
		return f
	}
	return cryptfs.Wrap(f, cryptfs.FileKey(*k.key, f.Name()))
}

// keyOf returns the key for p, which is nil for an unencrypted instance. Its error never counts as damage.
func keyOf(dir string, p *cryptfs.Params, keys secret.GroupKeys) (fileKey, error) {
	if p == nil {
		return fileKey{}, nil
	}
	key, err := p.Key(keys)
	if err != nil {
		return fileKey{}, &redoubt.Error{Op: "decrypt the export in", Object: dir, Err: fmt.Errorf("%w: %w", errNoKey, err),
			Hint: cmp.Or(redoubt.Hint(err), "keep this directory; it opens as soon as this node has the key")}
	}
	return fileKey{&key}, nil
}

var errNoKey = errors.New("its key is not available")

// prepareKey returns the key of the instance in dir. If the instance has no files yet, it decides
// whether they are encrypted, and records that in s and in dir.
func (op *opener) prepareKey(s *Spec, dir string) (fileKey, error) {
	op.keying.Lock()
	defer op.keying.Unlock()
	stored, err := cryptfs.ReadParams(journalPath(dir))
	if err != nil && (s.Encryption == nil || !errors.Is(err, redoubt.ErrCorrupt)) {
		return fileKey{}, asDamage(journalPath(dir), err)
	}
	unused := !s.Opened && !hasAllocatedBlocks(dir) && !hasJournalFiles(dir)
	p := s.Encryption
	switch {
	case p == nil && stored != nil && !s.Opened: // s is from before an earlier attempt to open it
		p = stored
	case stored != nil && (p == nil || *p != *stored):
		return fileKey{}, damaged(journalPath(dir), "the journal and %s name different encryption keys", specFile)
	case p == nil && unused:
		if p, err = cryptfs.NewParams(op.o.Keys, s.UUID); err != nil {
			return fileKey{}, err
		}
	}
	if p != s.Encryption {
		s.Version, s.Encryption = encryptedSpecVersion, p
		if err := writeSpec(dir, *s); err != nil {
			return fileKey{}, err
		}
	}
	if p != nil && stored == nil && unused {
		if err := p.Write(journalPath(dir)); err != nil {
			return fileKey{}, err
		}
	}
	return keyOf(dir, p, op.o.Keys)
}

// Unencrypted returns the directories of this node's exports and unstored writes that are not encrypted.
func (op *opener) Unencrypted() (dirs []string) {
	files, _ := fs.Glob(os.DirFS(op.o.Dir), "*/*/"+specFile) // the pattern is valid
	for _, file := range files {
		dir := filepath.Join(op.o.Dir, filepath.Dir(file))
		if s, err := readSpec(dir); err == nil && s.Encryption == nil && hasJournalFiles(dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// hasJournalFiles reports whether the journal of the instance in dir may have been created.
func hasJournalFiles(dir string) bool {
	entries, err := os.ReadDir(journalPath(dir))
	if err != nil {
		return !errors.Is(err, os.ErrNotExist)
	}
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !strings.HasPrefix(e.Name(), cryptfs.ParamsFile) })
}

// journalKey returns the key of the journal of the closed instance in dir, which may lack its spec.
func journalKey(dir string, keys secret.GroupKeys) (fileKey, error) {
	p, err := cryptfs.ReadParams(journalPath(dir))
	if p == nil {
		s, _ := loadSpec(dir) // has no parameters if it cannot be read
		if p = s.Encryption; p == nil && err != nil {
			return fileKey{}, err
		}
	}
	return keyOf(dir, p, keys)
}
