package alert

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

var fileFormat = jsonfile.Format{Name: "redoubt-alerts", Version: 1}

var fileKinds = []string{settingsTable.Kind, progressTable.Kind, incidentTable.Kind, outboxTable.Kind, messageTable.Kind}

// A fileStore is a Store that needs no other computer. It works in memory, and saves each change
// to a file. A full disk does not stop its alerts: they are then only lost in a restart.
type fileStore struct {
	fs    vfs.FS
	path  string
	log   *slog.Logger
	local *catalog.Local

	mu      waitlock.Mutex
	unsaved atomic.Bool
}

type fileEntry struct {
	Kind string          `json:"kind"`
	Name string          `json:"name"`
	Body json.RawMessage `json:"body"`
}

// openFileStore reads the file. If that fails, it returns an empty store together with the error.
func openFileStore(fsys vfs.FS, path string, log *slog.Logger) (*fileStore, error) {
	s := &fileStore{fs: fsys, path: path, log: log, local: catalog.NewLocal()}
	docs, err := readDocuments(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		_, err = s.local.Propose(context.Background(), catalog.PutDocuments{Documents: docs})
	}
	return s, err
}

func readDocuments(fsys vfs.FS, path string) (docs []catalog.Document, _ error) {
	var entries []fileEntry
	if err := fileFormat.Read(fsys, path, &entries); err != nil {
		return nil, err
	}
	for _, e := range entries {
		d := catalog.Document{Kind: e.Kind, Name: e.Name, Body: e.Body}
		if !slices.Contains(fileKinds, d.Kind) {
			return nil, redoubt.ErrCorrupt
		}
		if err := document.Check(d); err != nil {
			return nil, err
		}
		docs = append(docs, d)
	}
	return docs, nil
}

// Catalog implements Store.
func (s *fileStore) Catalog() *catalog.Catalog { return s.local.Catalog() }

// Amend implements Store. It also saves earlier changes that could not be saved.
func (s *fileStore) Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	docs, err := decide(s.Catalog())
	if err == nil && len(docs) > 0 {
		_, err = s.local.Propose(ctx, catalog.PutDocuments{Documents: docs})
	}
	if err != nil || len(docs) == 0 && !s.unsaved.Load() {
		return err
	}
	err = s.save()
	if failedBefore := s.unsaved.Swap(err != nil); err != nil && !failedBefore {
		s.log.Error("cannot save this daemon's own alerts; they work until it restarts", "file", s.path, "err", err)
	}
	return nil
}

func (s *fileStore) save() error {
	var entries []fileEntry
	for _, kind := range fileKinds {
		for _, d := range s.Catalog().Documents(kind) {
			entries = append(entries, fileEntry{d.Kind, d.Name, d.Body})
		}
	}
	return fileFormat.Write(s.fs, s.path, entries)
}
