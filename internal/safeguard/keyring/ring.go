package keyring

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// ErrNoRecoveryKey means that the site has no key ring.
var ErrNoRecoveryKey error = &redoubt.Error{Op: "use the site's keys", Err: fmt.Errorf("the site has no recovery key yet: %w", redoubt.ErrState),
	Hint: "create one with: redoubt key init"}

// firstKeyWait is how long CurrentKey waits on a node that has never had the keys.
const firstKeyWait = 2 * time.Second

// Cluster is what the ring needs of cluster.Node.
type Cluster interface {
	ID() redoubt.NodeID
	Catalog() *catalog.Catalog
	Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error
}

// Options of a Ring. All but Expected and External are required.
type Options struct {
	Cluster  Cluster
	KeyFile  string // the node's identity; see loadIdentity for when it is created
	External bool   // the operator chose KeyFile, so it may be on a device that is not mounted
	Dir      string // the node's data directory, which gets its copy of the ring
	Expected bool   // the site is new and is about to get its ring, so nothing may be stored before
	Now      func() time.Time
	Logger   *slog.Logger
}

// Ring is a node's access to the site's keys. Its methods may be called concurrently.
type Ring struct {
	o       Options
	catalog *catalog.Catalog
	hadKeys bool // the node had a copy of the ring when it started

	mu sync.Mutex
	state
	lackingSince time.Time // when a problem was first seen; zero if there is none
}

// state is what a node knows of the ring.
type state struct {
	identity *secret.Identity // nil while keyFile is set
	keyFile  error            // why the key file cannot be used

	version  uint64  // of the document that was last read
	doc      *stored // in the catalog; nil if it is missing or undecodable
	docErr   error   // why it is undecodable
	accepted bool    // held is doc

	kept    *stored // the node's copy
	cluster string  // that kept came from
	unsaved bool    // kept has yet to be written
	held    *opened // nil if the node cannot open any ring
}

// Open loads the node's key file and its copy of the ring. A key file that cannot be used is no
// error here, because the node can still vote: Status reports it. The caller starts Run.
func Open(o Options) (*Ring, error) {
	saved, damaged, err := readCopy(o.Dir)
	if err != nil {
		return nil, err
	}
	r := &Ring{o: o, catalog: o.Cluster.Catalog()}
	switch {
	case saved != nil:
		r.kept, r.cluster, r.hadKeys = saved.Ring, saved.Cluster, true
	case damaged:
		o.Logger.Warn("this node's copy of the key ring is damaged; it will be restored from the catalog", "file", filepath.Join(o.Dir, copyName))
		r.o.Expected, r.hadKeys = true, true
	}
	r.loadIdentity()
	return r, nil
}

// readCopy returns the node's copy of the ring, or nil if that is missing or damaged. A node
// can start in both cases, but not after an error.
func readCopy(dir string) (_ *nodeCopy, damaged bool, _ error) {
	path := filepath.Join(dir, copyName)
	var saved nodeCopy
	switch err := copyFormat.Read(vfs.OS, path, &saved); {
	case err == nil:
		return &saved, false, nil
	case errors.Is(err, redoubt.ErrCorrupt):
		return nil, true, nil
	case errors.Is(err, fs.ErrNotExist):
		return nil, false, nil
	default:
		return nil, false, &redoubt.Error{Op: "read the key ring", Object: path, Err: err}
	}
}

// current returns the state after taking in any change of the catalog.
func (r *Ring) current() state {
	r.mu.Lock()
	defer r.mu.Unlock()
	if id := r.catalog.Cluster(); id != "" && id != r.cluster {
		// A copy that was left by another cluster must not replace this one's ring.
		if r.cluster != "" {
			r.kept, r.held, r.version, r.unsaved = nil, nil, 0, false
		}
		r.cluster = id
	}
	if d := r.catalog.Document(ringTable.Kind, ringName); d.Version != r.version {
		r.version = d.Version
		r.doc, r.docErr = ringTable.Decode(d)
		r.accept()
		_ = r.save() // Run reports the error and tries again; meanwhile the catalog has the ring
	}
	return r.state
}

// accept takes over the catalog's ring if this node can open it and loses nothing by it.
func (s *state) accept() {
	if s.accepted = false; s.doc == nil || s.identity == nil {
		return
	}
	o, err := s.doc.unwrap(*s.identity)
	switch {
	case err != nil:
	case s.doc.covers(s.kept):
		s.held, s.kept, s.accepted, s.unsaved = o, s.doc, true, true
	case s.held == nil:
		s.held = o
	default: // other nodes may have used its keys, so they are kept as older generations
		extra := slices.DeleteFunc(o.secrets.Keys, func(k secret.Key) bool { return slices.Contains(s.held.IDs, k.ID()) })
		s.held = s.held.withKeys(append(extra, s.held.secrets.Keys...))
	}
}

// save writes the node's copy if it has changed. r.mu is held.
func (r *Ring) save() error {
	if !r.unsaved {
		return nil
	}
	err := copyFormat.Write(vfs.OS, filepath.Join(r.o.Dir, copyName), nodeCopy{r.cluster, r.kept})
	r.unsaved = err != nil
	return err
}

// exists reports whether the site has a ring.
func (s *state) exists() bool { return s.doc != nil || s.docErr != nil || s.kept != nil }

// encrypts reports whether new data must be encrypted.
func (s *state) encrypts() bool {
	return s.doc != nil && s.doc.Encrypt || s.kept != nil && s.kept.Encrypt || s.docErr != nil && s.kept == nil
}

// usable returns the ring that the node holds.
func (s *state) usable() (*opened, error) {
	switch {
	case s.held != nil:
		return s.held, nil
	case !s.exists():
		return nil, ErrNoRecoveryKey
	}
	return nil, &redoubt.Error{Op: "open the key ring", Err: secret.ErrNoKey, Hint: RecoverHint}
}

// Key implements secret.GroupKeys.
func (r *Ring) Key(group string, id secret.KeyID) (secret.Key, error) {
	return r.current().held.Key(group, id)
}

// CurrentKey implements secret.GroupKeys. A new node gets its keys moments after it has joined, so
// it waits briefly for them.
func (r *Ring) CurrentKey(group string) (secret.KeyID, secret.Key, error) {
	var timeout <-chan time.Time
	for {
		changed := r.catalog.Changed()
		_, listed := r.catalog.Node(r.o.Cluster.ID()) // if not, the catalog may be too old to have the ring
		s := r.current()
		switch {
		case s.encrypts() && s.held != nil:
			return s.held.CurrentKey(group)
		case !s.encrypts() && (s.exists() || listed && !r.o.Expected):
			return 0, secret.Key{}, nil
		case s.kept == nil && s.identity != nil:
			if timeout == nil {
				timeout = time.After(firstKeyWait)
			}
			select {
			case <-changed:
				continue
			case <-timeout:
			}
		}
		return 0, secret.Key{}, &redoubt.Error{Op: "encrypt data on node", Object: string(r.o.Cluster.ID()), Err: secret.ErrNoKey, Hint: RecoverHint}
	}
}

// Recovery returns what is needed to wrap a key for the site's recovery key. Its Public field
// changes when a rotation completes.
func (r *Ring) Recovery() (secret.Recipient, error) {
	s := r.current()
	o, err := s.usable()
	if err != nil {
		return secret.Recipient{}, err
	}
	return o.secrets.Recovery, nil
}

const (
	secretsPurpose = "site secrets"
	idSize         = 8
)

// Seal encrypts and authenticates a small secret, such as a password. Every node can open the
// result with the same label, also after a rotation.
func (r *Ring) Seal(message []byte, label string) ([]byte, error) {
	s := r.current()
	o, err := s.usable()
	if err != nil {
		return nil, err
	}
	key := o.secrets.Keys[len(o.IDs)-1].Derive(secretsPurpose)
	return append(binary.LittleEndian.AppendUint64(nil, uint64(o.newest())), key.Seal(message, label)...), nil
}

// Open decrypts a result of Seal.
func (r *Ring) Open(sealed []byte, label string) ([]byte, error) {
	if len(sealed) < idSize {
		return nil, fmt.Errorf("the sealed secret is truncated: %w", redoubt.ErrCorrupt)
	}
	key, err := r.current().held.siteKey(secret.KeyID(binary.LittleEndian.Uint64(sealed)))
	if err != nil {
		return nil, err
	}
	return key.Derive(secretsPurpose).Open(sealed[idSize:], label)
}

// newestRing returns the catalog's ring, or the node's copy if the catalog has lost some of it.
func (s *state) newestRing() *stored {
	if s.doc.covers(s.kept) {
		return s.doc
	}
	return s.kept
}
