package cluster

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const identityFile = "node.json"

// identity says who the folder belongs to. Instance is random: with the folder
// the node's votes are lost, and a node without them must not vote again
// under the same ID. Cluster is whose log lies beside it, from version 2 on.
type identity struct {
	Version  int            `json:"version"`
	ID       redoubt.NodeID `json:"id"`
	Instance string         `json:"instance"`
	Cluster  string         `json:"cluster,omitempty"`
}

// loadIdentity reads the folder's identity, or makes it when there is none.
func loadIdentity(dir string, id redoubt.NodeID) (identity, error) {
	path := filepath.Join(dir, identityFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return makeIdentity(dir, id)
	}
	var v identity
	if err == nil {
		v, err = decodeIdentity(b)
	}
	switch {
	case err != nil:
		return identity{}, fail("read node identity", path, err, "")
	case v.ID != id:
		return identity{}, fail("read node identity", path, fmt.Errorf("the data directory belongs to node %s: %w", v.ID, redoubt.ErrInvalid),
			"set name in the configuration to "+string(v.ID)+", or use an empty data_dir")
	}
	return v, nil
}

// decodeIdentity reads an identity. It has no checksum; Verify holds it against the
// catalog.
func decodeIdentity(b []byte) (v identity, err error) {
	switch err := json.Unmarshal(b, &v); {
	case err != nil:
		return identity{}, fmt.Errorf("%w: %w", err, redoubt.ErrCorrupt)
	case v.Version > 2:
		return identity{}, redoubt.ErrVersion
	case v.Version < 1 || (v.Version == 1) != (v.Cluster == "") || v.Cluster != "" && redoubt.ValidName("cluster", v.Cluster) != nil ||
		redoubt.ValidName("node", string(v.ID)) != nil || redoubt.ValidName("instance", v.Instance) != nil:
		return identity{}, redoubt.ErrCorrupt
	}
	return v, nil
}

func makeIdentity(dir string, id redoubt.NodeID) (identity, error) {
	var raw [16]byte
	_, _ = rand.Read(raw[:]) // never fails
	v := identity{Version: 1, ID: id, Instance: hex.EncodeToString(raw[:])}
	return v, v.write(dir)
}

func (v identity) write(dir string) error {
	b, err := json.Marshal(v)
	if err == nil {
		err = vfs.WriteOutput(filepath.Join(dir, identityFile), b, 0o600, true)
	}
	if err != nil {
		return fail("write node identity", dir, err, "")
	}
	return nil
}
