package keyring

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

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
		r.keyFile = r.o.keyFileError(err)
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
		hint = r.o.externalHint() + ", and restart this node"
	}
	return &redoubt.Error{Op: "use the node's key file", Object: r.o.KeyFile, Err: err, Hint: hint}
}

// credentialsDir is where systemd puts credentials. They are certain to be visible only to the daemon itself.
const credentialsDir = "/run/credentials/"

// CheckStart reports, without writing anything, whether a node that has had the site's keys would
// have them after a start. It needs only KeyFile, External and Dir. An error means that the node
// would lack them until an operator fixes the key file. A new key is only worth a warning, because
// the node has to start with it before another node can supply the site's keys.
func CheckStart(o Options) (warning string, _ error) {
	saved, damaged, err := readCopy(o.Dir)
	if saved == nil && !damaged {
		return "", err // Without an error, the node has never had keys.
	}
	id, err := ReadKeyFile(o.KeyFile)
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && !o.External:
		return fmt.Sprintf("the key file %s is missing, so the node will create a new one; %s", o.KeyFile, RecoverHint), nil
	case (missing || errors.Is(err, fs.ErrPermission)) && strings.HasPrefix(o.KeyFile, credentialsDir):
		return fmt.Sprintf("the key file %s was not checked, because it is a systemd credential that this process cannot see", o.KeyFile), nil
	case err != nil:
		return "", o.keyFileError(err)
	case damaged || saved.Ring == nil: // The node restores a damaged copy from the catalog.
		return "", nil
	}
	if _, err := saved.Ring.unwrap(id); err != nil {
		return fmt.Sprintf("the key file %s is new or wrong, and does not open the site's keys yet; %s", o.KeyFile, RecoverHint), nil
	}
	return "", nil
}

// keyFileError explains that the key file cannot be read or created.
func (o Options) keyFileError(cause error) error {
	hint := "restore the file, or delete it so that the node creates a new one; if redoubtd cannot write there, set target.key_file"
	if redoubt.IsExhausted(cause) {
		hint = redoubt.Hint(cause)
	} else if errors.Is(cause, secret.ErrFIPS) {
		hint = secret.FIPSHint
	} else if o.External {
		hint = o.externalHint()
	}
	return &redoubt.Error{Op: "use the node's key file", Object: o.KeyFile, Err: fmt.Errorf("%v, so %w", cause, secret.ErrNoKey), Hint: hint}
}

func (o Options) externalHint() string {
	return "mount the device that holds the file, or restore the file. If the key is lost, delete any damaged file and run on this node: redoubt key generate " + shell.Word(o.KeyFile)
}
