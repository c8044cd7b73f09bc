package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// See docs/internals/formats/console.md.
const (
	fileHead = "redoubt-sessions 1 %08x\n" // CRC32C of what follows the line
	maxFile  = 16 << 20                    // bytes
)

func encodePasses(by map[string]pass) ([]byte, error) {
	body, err := json.Marshal(by)
	return append(fmt.Appendf(nil, fileHead, redoubt.Checksum(body)), body...), err
}

func decodePasses(b []byte) (by map[string]pass, err error) {
	_, body, _ := bytes.Cut(b, []byte("\n"))
	if !bytes.HasPrefix(b, fmt.Appendf(nil, fileHead, redoubt.Checksum(body))) || json.Unmarshal(body, &by) != nil {
		return nil, redoubt.ErrCorrupt
	}
	for _, p := range by {
		if p.check() != nil {
			return nil, redoubt.ErrCorrupt
		}
	}
	return by, nil
}

func readPasses(path string) (map[string]pass, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	b, err := io.ReadAll(io.LimitReader(f, maxFile))
	if err != nil {
		return nil, err
	}
	return decodePasses(b)
}

func (all *passes) load() {
	by, err := readPasses(all.file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		all.log.Warn("cannot read the console's sessions and sign-in links; all users must sign in again", "file", all.file, "err", err)
	}
	for key, p := range by {
		p.Name = pki.FoldName(p.Name) // Earlier versions kept the case of e-mail addresses.
		all.by[key] = p
	}
}

// save does not fail, because a full disk must not lock people out. It removes a file that it
// cannot replace, so that a restart brings back nothing that has ended.
func (all *passes) save() {
	if all.file == "" {
		return
	}
	b, err := encodePasses(all.by)
	if err == nil {
		err = vfs.WriteAtomic(vfs.OS, all.file, b)
	}
	if err != nil {
		removal := cmp.Or(os.RemoveAll(all.file), vfs.OS.SyncDir(filepath.Dir(all.file)))
		all.log.Warn("cannot save the console's sessions; they will not survive a restart", "file", all.file, "err", errors.Join(err, removal))
	}
}
