package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// The file format of raft-wal v0.4.2, little endian:
//
//	header  magic u32, reserved 3 bytes, version u8, base index u64, id u64, codec u64
//	frame   type u8, reserved 3 bytes, length u32; the data, padded with zeros to 8 bytes
//	commit  type u8, reserved 3 bytes, CRC32C of what came since the last commit, header included
//
// raft-wal looks at the sum of the last batch only, and at that only when a
// log is opened. verifyFrames looks at all of them.
const (
	walMagic      = 0x58eb6b0d
	walHeaderSize = 32
	walFrameSize  = 8
	walFileMax    = 1 << 30 // of a file of 8 MiB; one entry more may be in it
	frameEntry    = 1
	frameIndex    = 2
	frameCommit   = 3
)

// verifyFrames checks every checksum of the log files in a node's folder. What
// follows the last batch of the last file is what a crash left of a batch that
// was never answered: its length is returned, and it is no damage.
func verifyFrames(dir string) (torn int, err error) {
	files, err := filepath.Glob(filepath.Join(dir, walDir, "*.wal"))
	if err != nil {
		return 0, err
	}
	slices.Sort(files) // the names begin with the base index
	for i, path := range files {
		// A file that raft-wal has just made is empty; one that it drops is gone.
		st, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil && st.Size() > walFileMax {
			err = fmt.Errorf("the log file is too large (%d bytes): %w", st.Size(), redoubt.ErrCorrupt)
		}
		var raw []byte
		if err == nil {
			raw, err = os.ReadFile(path)
		}
		if err == nil {
			torn, err = verifyFile(filepath.Base(path), raw, i == len(files)-1)
		}
		if err != nil {
			return 0, fail("verify raft log", path, err, "")
		}
	}
	return torn, nil
}

// refuseCorruptLog returns an error if an intact batch follows a corrupt one, which no crash explains.
// raft-wal would replicate the corrupt entries, or forget all later ones. The node could then help
// elect a leader that erases committed entries on the other nodes.
func refuseCorruptLog(dir string) error {
	files, _ := os.ReadDir(filepath.Join(dir, walDir)) // a new node has none, and openStore reports other errors
	for _, f := range files {
		if filepath.Ext(f.Name()) != ".wal" {
			continue
		}
		path := filepath.Join(dir, walDir, f.Name())
		raw, err := os.ReadFile(path)
		if err != nil {
			return fail("open raft log", path, err, "")
		}
		if end, sealed := intactPart(raw); !sealed && laterBatch(raw, end) {
			return fail("open raft log", path, damaged("the batch of entries at offset %d has a wrong checksum", end),
				"check this node's disk, and keep its data directory: `redoubt rescue` may need its shards. "+
					"Start the other nodes, and replace this one with `redoubt node replace`. If no quorum is left, use `redoubt rescue` or `redoubt node alone`")
		}
	}
	return nil
}

// intactPart returns where a file's intact batches end, and whether the last of them seals the file.
func intactPart(raw []byte) (end int, sealed bool) {
	for {
		next, index, ok := readBatch(raw, end)
		if !ok {
			return end, sealed
		}
		end, sealed = next, index > 0
	}
}

func verifyFile(name string, raw []byte, last bool) (torn int, err error) {
	end, sealed := intactPart(raw)
	if end > 0 {
		if err := checkHeader(name, raw); err != nil {
			return 0, err
		}
	}
	left := len(bytes.TrimRight(raw[end:], "\x00"))
	switch {
	case sealed && left > 0:
		return 0, fmt.Errorf("a completed log file has %d extra bytes at its end: %w", left, redoubt.ErrCorrupt)
	case !sealed && (!last || laterBatch(raw, end)):
		return 0, fmt.Errorf("the batch of entries at offset %d has a wrong checksum: %w", end, redoubt.ErrCorrupt)
	}
	return left, nil
}

// checkHeader compares a header whose checksum is right with the file's name.
func checkHeader(name string, raw []byte) error {
	if binary.LittleEndian.Uint32(raw) != walMagic {
		return fmt.Errorf("the file is not a Raft log file: %w", redoubt.ErrCorrupt)
	}
	if raw[7] != 0 {
		return fmt.Errorf("the log file has format version %d: %w", raw[7], redoubt.ErrVersion)
	}
	want := fmt.Sprintf("%020d-%016x.wal", binary.LittleEndian.Uint64(raw[8:]), binary.LittleEndian.Uint64(raw[16:]))
	if name != want {
		return fmt.Errorf("the log file's name does not match its header, which gives the name %s: %w", want, redoubt.ErrCorrupt)
	}
	return nil
}

// readBatch reads the frames from first up to their commit, whose sum covers them,
// and the file's header if first is 0. It returns where the next batch begins and
// where this one's index is, with which the last batch of a sealed file ends; 0: it has none.
func readBatch(raw []byte, first int) (next, index int, ok bool) {
	at := first
	if first == 0 {
		at = walHeaderSize
	}
	for at+walFrameSize <= len(raw) {
		length := binary.LittleEndian.Uint32(raw[at+4:])
		switch raw[at] {
		case frameCommit:
			whole := redoubt.Checksum(raw[first:at]) == length && raw[at+1]|raw[at+2]|raw[at+3] == 0
			return at + walFrameSize, index, whole
		case frameEntry, frameIndex:
			if int64(length) > int64(len(raw)-at-walFrameSize) {
				return 0, 0, false
			}
			index = 0
			if raw[at] == frameIndex {
				index = at
			}
			at += walFrameSize + (int(length)+7)&^7
		default:
			return 0, 0, false
		}
	}
	return 0, 0, false
}

// laterBatch looks for a whole batch somewhere after at: then what is at at was
// answered once, and is not the rest of a torn write. It may be the commit in
// front of that batch which is damaged.
func laterBatch(raw []byte, at int) bool {
	for at = (at + 7) &^ 7; at+walFrameSize <= len(raw); at += walFrameSize {
		if raw[at] != frameEntry && raw[at] != frameIndex {
			continue
		}
		if _, _, ok := readBatch(raw, at); ok {
			return true
		}
	}
	return false
}
