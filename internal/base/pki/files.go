package pki

import (
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func writePair(dir, certName, keyName string, der []byte, key *ecdsa.PrivateKey) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return &redoubt.Error{Op: "create directory", Object: dir, Err: err}
	}
	// The key first and never over another one: a certificate without its key is useless, a lost key is a loss.
	if err := writeFile(filepath.Join(dir, keyName), encodeKey(key), 0o600, true); err != nil {
		return err
	}
	return writePEM(filepath.Join(dir, certName), "CERTIFICATE", der, 0o644, false)
}

func encodeKey(key *ecdsa.PrivateKey) []byte {
	der, _ := x509.MarshalPKCS8PrivateKey(key) // fails for curves that it could not have read
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

func writePEM(path, typ string, der []byte, mode os.FileMode, exclusive bool) error {
	return writeFile(path, pem.EncodeToMemory(&pem.Block{Type: typ, Bytes: der}), mode, exclusive)
}

func writeFile(path string, b []byte, mode os.FileMode, exclusive bool) error {
	err := vfs.WriteOutput(path, b, mode, !exclusive)
	if errors.Is(err, redoubt.ErrExists) {
		return &redoubt.Error{Op: "write", Object: path, Hint: "choose another directory, or remove the old file if it is not needed any more", Err: err}
	}
	if err != nil {
		return &redoubt.Error{Op: "write", Object: path, Err: err}
	}
	return nil
}

// replaceFile writes a file durably, whole or not at all.
func replaceFile(path string, b []byte, mode os.FileMode) error {
	dir := filepath.Dir(path)
	f, err := os.CreateTemp(dir, ".new-*")
	if err == nil {
		defer os.Remove(f.Name())
		_, err = f.Write(b)
		if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err == nil {
			err = os.Rename(f.Name(), path)
		}
	}
	if err != nil {
		return &redoubt.Error{Op: "write", Object: path, Err: err, Hint: "the directory must have free space and be writable by this user"}
	}
	return vfs.OS.SyncDir(dir)
}

// lockFolder waits until no other process or goroutine changes the folder.
func lockFolder(dir string) (unlock func(), err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() { _ = f.Close() }, nil
}

// maxPEM bounds the files that are read, in bytes.
const maxPEM = 1 << 20

const certificateBlock = "CERTIFICATE"

func readPEM(path, typ string) ([]byte, error) {
	b, err := readFile(path)
	if err != nil {
		return nil, err
	}
	blk, _ := pem.Decode(b)
	if blk == nil || blk.Type != typ {
		return nil, &redoubt.Error{Op: "read", Object: path, Err: fmt.Errorf("the file has no PEM block %q: %w", typ, redoubt.ErrInvalid), Hint: howToMake}
	}
	return blk.Bytes, nil
}

const howToMake = "get a certificate with `redoubt token create` at a node and `redoubt join TOKEN` here; --identity selects the certificate's directory"

func readFile(path string) ([]byte, error) {
	fail := func(err error) error {
		return &redoubt.Error{Op: "read", Object: path, Err: err, Hint: howToMake}
	}
	st, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fail(fmt.Errorf("no such file: %w", redoubt.ErrNotFound))
	}
	if err != nil {
		return nil, fail(err)
	}
	if st.Size() > maxPEM {
		return nil, fail(fmt.Errorf("the file is too large (%d bytes): %w", st.Size(), redoubt.ErrInvalid))
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, fail(err)
	}
	return b, nil
}

// ReadCertificate reads the first certificate of a PEM file.
func ReadCertificate(path string) (*x509.Certificate, error) {
	der, err := readPEM(path, certificateBlock)
	if err != nil {
		return nil, err
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, &redoubt.Error{Op: "read certificate", Object: path, Err: fmt.Errorf("%w: %w", redoubt.ErrInvalid, err)}
	}
	return c, nil
}

func readPair(certPath, keyPath string) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	cert, err := ReadCertificate(certPath)
	if err != nil {
		return nil, nil, err
	}
	key, err := readKey(keyPath)
	if err != nil {
		return nil, nil, err
	}
	if !key.PublicKey.Equal(cert.PublicKey) {
		return nil, nil, misfit(keyPath, certPath)
	}
	return cert, key, nil
}

func misfit(keyPath, certPath string) error {
	return &redoubt.Error{Op: "read key", Object: keyPath, Hint: "use the key that the certificate was issued for",
		Err: fmt.Errorf("the key does not match %s: %w", certPath, redoubt.ErrInvalid)}
}

func readKey(path string) (*ecdsa.PrivateKey, error) {
	der, err := readPEM(path, "PRIVATE KEY")
	if err != nil {
		return nil, err
	}
	k, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, &redoubt.Error{Op: "read key", Object: path, Err: fmt.Errorf("%w: %w", redoubt.ErrInvalid, err)}
	}
	key, ok := k.(*ecdsa.PrivateKey)
	if !ok {
		return nil, &redoubt.Error{Op: "read key", Object: path, Hint: howToMake, Err: fmt.Errorf("the key type %T is not supported: %w", k, redoubt.ErrInvalid)}
	}
	return key, nil
}
