package keyring

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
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

// CreateKeyFile writes a new identity to path. It never replaces a file.
func CreateKeyFile(path string) (secret.Identity, error) {
	id, err := secret.NewIdentity()
	if err != nil {
		return id, err
	}
	return id, vfs.WriteOutput(path, []byte(id.Text()+"\n"), 0o600, false)
}

// loadIdentity reads the key file unless it was read before, and creates it if it is missing. A new
// identity opens nothing until another node, or the recovery key, wraps the ring for it.
//
// An external file is not created once the node has had the site's keys. Its device may just not be
// mounted, and the new key would then be stored on the disk that it was meant to be kept away from.
func (r *Ring) loadIdentity() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.identity != nil {
		return
	}
	id, err := ReadKeyFile(r.o.KeyFile)
	if mayCreate := !r.o.External || !r.hadKeys; mayCreate && errors.Is(err, fs.ErrNotExist) {
		id, err = CreateKeyFile(r.o.KeyFile)
		if err == nil && r.kept != nil {
			r.o.Logger.Warn("this node's key file was missing; created a new one, and waiting for another node to supply the site's keys", "file", r.o.KeyFile)
		}
	}
	if err != nil {
		hint := "restore the file, or delete it so that the node creates a new one; if redoubtd cannot write there, set target.key_file"
		if r.o.External {
			hint = r.externalHint()
		}
		r.keyFile = &redoubt.Error{Op: "use the node's key file", Object: r.o.KeyFile, Err: fmt.Errorf("%v, so %w", err, secret.ErrNoKey), Hint: hint}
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
	hint := "restore the file; or delete it, and restart this node while another one is running; if there is none, restart it and run: redoubt key verify --key FILE"
	if r.o.External {
		hint = r.externalHint() + ", and restart this node"
	}
	return &redoubt.Error{Op: "use the node's key file", Object: r.o.KeyFile, Err: err, Hint: hint}
}

func (r *Ring) externalHint() string {
	return "mount the device that holds the file, or restore the file. If the key is lost, delete any damaged file and run on this node: redoubt key generate " + shell.Word(r.o.KeyFile)
}
