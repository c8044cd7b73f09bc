package follow

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/policy"
)

// The file in data_dir that has the host's policies: docs/internals/formats/policy.md.
const fileName = "policies"

var fileFormat = jsonfile.Format{Name: "redoubt-policies", Version: 1}

// Load returns the policies that a host has kept in its data_dir. Errors: fs.ErrNotExist if
// it has never had any, ErrCorrupt.
func Load(fsys vfs.FS, dir string) (policy.Edition, error) {
	path := filepath.Join(dir, fileName)
	var e policy.Edition
	err := fileFormat.Read(fsys, path, &e)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return e, err
	}
	return policy.Edition{}, &redoubt.Error{Op: "read site policies", Object: path, Err: err, Hint: "the file will be replaced when this host next reaches the secondary site"}
}

func save(fsys vfs.FS, dir string, e policy.Edition) error {
	return fileFormat.Write(fsys, filepath.Join(dir, fileName), e)
}
