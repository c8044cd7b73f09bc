package events

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// The local files of a daemon are a version byte, JSON and a CRC32C of both.
const (
	fileFormat  = 1
	maxFileSize = 64 << 20
)

func encodeFile(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	b := append([]byte{fileFormat}, text...)
	return binary.BigEndian.AppendUint32(b, redoubt.Checksum(b)), err
}

func decodeFile(b []byte, v any) error {
	end := len(b) - 4
	switch {
	case end < 1 || redoubt.Checksum(b[:end]) != binary.BigEndian.Uint32(b[end:]):
		return fmt.Errorf("the file's checksum is wrong: %w", redoubt.ErrCorrupt)
	case b[0] != fileFormat:
		return fmt.Errorf("the file has format version %d: %w", b[0], redoubt.ErrVersion)
	}
	return json.Unmarshal(b[1:end], v)
}

func writeFile(fs vfs.FS, path string, v any) error {
	b, err := encodeFile(v)
	if err != nil {
		return err
	}
	return vfs.WriteAtomic(fs, path, b)
}

func readFile(fs vfs.FS, path string, v any) error {
	b, err := vfs.ReadFile(fs, path, maxFileSize)
	if err != nil {
		return err
	}
	return decodeFile(b, v)
}
