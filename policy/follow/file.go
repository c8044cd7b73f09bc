package follow

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/policy"
)

// The file in data_dir that has the host's policies: docs/internals/formats/policy.md.
const (
	fileName = "policies"
	magic    = "redoubt-policies 1\n"
	maxFile  = 32 << 20
)

// Load returns the policies that a host has kept in its data_dir. Errors: fs.ErrNotExist if
// it has never had any, ErrCorrupt.
func Load(fsys vfs.FS, dir string) (policy.Edition, error) {
	path := filepath.Join(dir, fileName)
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return policy.Edition{}, err
	}
	defer func() { _ = f.Close() }()
	b, err := io.ReadAll(io.NewSectionReader(f, 0, maxFile))
	if err != nil {
		return policy.Edition{}, err
	}
	e, err := decode(b)
	if err != nil {
		return e, &redoubt.Error{Op: "read site policies", Object: path, Err: err, Hint: "the file will be replaced when this host next reaches the secondary site"}
	}
	return e, nil
}

func save(fsys vfs.FS, dir string, e policy.Edition) error {
	return vfs.WriteAtomic(fsys, filepath.Join(dir, fileName), encode(e))
}

func encode(e policy.Edition) []byte {
	line, _ := json.Marshal(e) // strings and numbers
	return seal(line)
}

func seal(line []byte) []byte {
	return fmt.Appendf(nil, "%s%s\n%08x\n", magic, line, redoubt.Checksum(line))
}

func decode(b []byte) (e policy.Edition, _ error) {
	rest, ok := bytes.CutPrefix(b, []byte(magic))
	if !ok {
		return e, fmt.Errorf("the file has an unknown format: %w", redoubt.ErrCorrupt)
	}
	line, _, _ := bytes.Cut(rest, []byte("\n"))
	if !bytes.Equal(b, seal(line)) || json.Unmarshal(line, &e) != nil {
		return policy.Edition{}, redoubt.ErrCorrupt
	}
	return e, nil
}
