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
	secretkey "github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

var fileFormat = jsonfile.Format{Name: "redoubt-alerts", Version: 1}

var keyFormat = jsonfile.Format{Name: "redoubt-alerts-key", Version: 1}

// sealedKind is the kind of the entry that has the settings, encrypted. Earlier versions stored them in clear.
const sealedKind = "alert-sealed"

var fileKinds = []string{settingsTable.Kind, progressTable.Kind, incidentTable.Kind, outboxTable.Kind, messageTable.Kind}

// A fileStore is a Store that needs no other computer. It works in memory, and saves each change
// to a file. A full disk does not stop its alerts: they are then only lost in a restart.
// The channels are encrypted with a key that is kept outside the data directory.
type fileStore struct {
	fs      vfs.FS
	path    string
	keyPath string
	log     *slog.Logger
	local   *catalog.Local

	mu      waitlock.Mutex
	key     *secretkey.Key // nil until it has been read or created
	unsaved atomic.Bool
}

type fileEntry struct {
	Kind string          `json:"kind"`
	Name string          `json:"name"`
	Body json.RawMessage `json:"body"`
}

// openFileStore reads the file. If that fails, it returns an empty store together with the error.
func openFileStore(fsys vfs.FS, path, keyPath string, log *slog.Logger) (*fileStore, error) {
	s := &fileStore{fs: fsys, path: path, keyPath: keyPath, log: log, local: catalog.NewLocal()}
	var entries []fileEntry
	if err := fileFormat.Read(fsys, path, &entries); errors.Is(err, fs.ErrNotExist) {
		return s, nil
	} else if err != nil {
		return s, err
	}
	docs, err := s.decode(entries)
	if err == nil {
		_, err = s.local.Propose(context.Background(), catalog.PutDocuments{Documents: docs})
	}
	return s, err
}

func (s *fileStore) decode(entries []fileEntry) (docs []catalog.Document, err error) {
	for _, e := range entries {
		d := catalog.Document{Kind: e.Kind, Name: e.Name, Body: e.Body}
		switch e.Kind {
		case settingsTable.Kind:
			s.unsaved.Store(true) // The next Amend encrypts them.
		case sealedKind:
			d.Kind = settingsTable.Kind
			if d.Body, err = s.unseal(e.Body); err != nil {
				return nil, err
			}
		}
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

func (s *fileStore) save() (err error) {
	var entries []fileEntry
	for _, kind := range fileKinds {
		for _, d := range s.Catalog().Documents(kind) {
			e := fileEntry{d.Kind, d.Name, d.Body}
			if kind == settingsTable.Kind {
				e.Kind = sealedKind
				if e.Body, err = s.seal(d.Body); err != nil {
					return err
				}
			}
			entries = append(entries, e)
		}
	}
	return fileFormat.Write(s.fs, s.path, entries)
}

// seal encrypts the settings. It replaces a key that is missing or damaged, because no other file depends on it.
func (s *fileStore) seal(body []byte) (json.RawMessage, error) {
	if s.key == nil {
		key := secretkey.NewKey()
		if err := keyFormat.Write(s.fs, s.keyPath, key); err != nil {
			return nil, err
		}
		s.key = &key
	}
	return json.Marshal(s.key.Seal(body, sealedKind))
}

func (s *fileStore) unseal(entry json.RawMessage) ([]byte, error) {
	var key secretkey.Key
	if err := keyFormat.Read(s.fs, s.keyPath, &key); err != nil {
		return nil, err
	}
	s.key = &key
	var sealed []byte
	if json.Unmarshal(entry, &sealed) != nil {
		return nil, redoubt.ErrCorrupt
	}
	return key.Open(sealed, sealedKind)
}
