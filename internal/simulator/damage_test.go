package simulator

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestCorruptionPassesOverHydratedBlocks(t *testing.T) {
	path := filepath.Join(t.TempDir(), "disk-1")
	copied := stamp(1).block()
	sum := binary.LittleEndian.AppendUint32(nil, redoubt.Checksum(copied))
	must(os.WriteFile(path+".data", slices.Concat(copied, stamp(2).block(), copied), 0o600))
	must(os.WriteFile(path+".sums", slices.Repeat(sum, 3), 0o600))
	if off, ok := firstWritten(path + ".data"); !ok || off != blockSize {
		t.Errorf("the first written block is at %d (found: %v), want %d", off, ok, blockSize)
	}
}
