package vm

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Where swtpm keeps what outlives a power cut, in a domain's folder.
const (
	tpm2File  = "tpm2/tpm2-00.permall"
	tpm12File = "tpm1.2/tpm-00.permall"
)

// StatePaths says where a host keeps the State of a domain. An empty path: it has none.
type StatePaths struct {
	NVRAM string // a file
	TPM   string // a folder, such as /var/lib/libvirt/swtpm/UUID
}

// Files returns the files that may hold the state, by the names that a definition gives them.
func (p StatePaths) Files() map[string]string {
	files := map[string]string{}
	if p.NVRAM != "" {
		files["nvram"] = p.NVRAM
	}
	if p.TPM != "" {
		files[tpm2File], files[tpm12File] = filepath.Join(p.TPM, tpm2File), filepath.Join(p.TPM, tpm12File)
	}
	return files
}

// Load reads the state. libvirt makes the files at a domain's first start: none need exist.
func (p StatePaths) Load() (State, error) {
	var d Definition
	for name, path := range p.Files() {
		data, err := readOwn(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return State{}, err
		}
		if len(data) > 0 {
			d.setFile(name, data)
		}
	}
	return d.State, nil
}

// readOwn follows no link out of the file's folder, in which QEMU or swtpm can write.
func readOwn(path string) ([]byte, error) {
	f, err := os.OpenInRoot(filepath.Dir(path), filepath.Base(path))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, slotSize))
	if len(data) == slotSize {
		return nil, fmt.Errorf("the VM's state file %s is too large (%d MiB or more): %w", path, slotSize>>20, redoubt.ErrInvalid)
	}
	return data, err
}

// Store replaces the files durably by what s has of them. The domain must be off; libvirt
// gives them to the users of QEMU and swtpm when it starts.
func (p StatePaths) Store(s State) error {
	for _, f := range (&Definition{State: s}).files() {
		path, ok := p.Files()[f.Name]
		if !ok {
			continue
		}
		if f.Name != "nvram" {
			if err := MakePassable(p.TPM); err != nil {
				return err
			}
		} else if s.NamesOtherFiles() {
			return fmt.Errorf("the firmware variables are a qcow2 image that refers to other files: %w", redoubt.ErrInvalid)
		}
		if err := replace(path, f.data); err != nil {
			return err
		}
	}
	return nil
}

// NamesOtherFiles reports whether NVRAM is qcow2 with a backing file or an external data file,
// through which a guest would see files of the host.
func (s State) NamesOtherFiles() bool {
	head := make([]byte, 80)
	copy(head, s.NVRAM)
	return string(head[:4]) == "QFI\xfb" && ([8]byte(head[8:]) != [8]byte{} || head[79]&4 != 0)
}

// MakePassable creates dir and its missing parents so that QEMU and swtpm can pass through them, whatever the umask.
func MakePassable(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return cmp.Or(MakePassable(filepath.Dir(dir)), vfs.MakeDir(vfs.OS, dir, 1), os.Chmod(dir, 0o711))
}

// replace is vfs.WriteAtomic for a folder in which others may have laid links.
func replace(path string, data []byte) error {
	dir := filepath.Dir(path)
	if err := vfs.MakeDir(vfs.OS, dir, 1); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".redoubt-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(data)
	if err := cmp.Or(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return cmp.Or(os.Rename(f.Name(), path), vfs.OS.SyncDir(dir))
}
