package keyring

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// FileName is the name of a node's key file in its identity directory.
const FileName = "storage.key"

// maxKeyText is how much of a file is searched for a key.
const maxKeyText = 1 << 20

// ReadKey reads a recovery key or a node's key file.
func ReadKey(r io.Reader) (secret.Identity, error) {
	text, err := io.ReadAll(io.LimitReader(r, maxKeyText))
	if err != nil {
		return secret.Identity{}, err
	}
	return secret.ParseIdentity(text)
}

// ReadKeyFile is ReadKey for a file.
func ReadKeyFile(path string) (secret.Identity, error) {
	f, err := os.Open(path)
	if err != nil {
		return secret.Identity{}, err
	}
	defer func() { _ = f.Close() }() // nothing was written
	return ReadKey(f)
}

// loadIdentity reads the key file unless it was read before, and creates it if it is missing. A new
// identity opens nothing until another node, or the recovery key, wraps the ring for it.
func (r *Ring) loadIdentity() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.identity != nil {
		return
	}
	id, err := ReadKeyFile(r.o.KeyFile)
	if errors.Is(err, fs.ErrNotExist) {
		if id, err = secret.NewIdentity(); err == nil {
			err = vfs.WriteOutput(r.o.KeyFile, []byte(id.Text()+"\n"), 0o600, false)
		}
		if err == nil && r.kept != nil {
			r.o.Logger.Warn("this node's key file was missing; created a new one, and waiting for another node to supply the site's keys", "file", r.o.KeyFile)
		}
	}
	if err != nil {
		r.keyFile = &redoubt.Error{Op: "use the node's key file", Object: r.o.KeyFile, Err: fmt.Errorf("%v, so %w", err, secret.ErrNoKey),
			Hint: "restore the file, or delete it so that the node creates a new one; if redoubtd cannot write there, set target.key_file"}
		return
	}
	r.identity, r.keyFile = &id, nil
	if r.kept != nil {
		r.held, _ = r.kept.unwrap(id) // Status reports a key that does not fit
	}
	r.accept()
}

// CheckKeyFile returns an error if the key file no longer has the key with which the node started.
// The node still works then, but depends on another node or the recovery key after a restart.
func (r *Ring) CheckKeyFile() error {
	s := r.current()
	if s.identity == nil || s.held == nil { // Status reports this, unless the site has no keys.
		return nil
	}
	id, err := ReadKeyFile(r.o.KeyFile)
	if err == nil && id.Text() != s.identity.Text() {
		err = errors.New("it contains another key")
	}
	if err == nil {
		return nil
	}
	return &redoubt.Error{Op: "use the node's key file", Object: r.o.KeyFile, Err: err,
		Hint: "restore the file; or delete it, and restart this node while another one is running; if there is none, restart it and run: redoubt key verify --key FILE"}
}
