package bootloader

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
)

var le = binary.LittleEndian

// A Program is an EFI executable.
type Program struct {
	Path   string
	Signed bool // it has a signature, which may be invalid
	// Installs is the list that a shim stores in the firmware. Shims before 15.7 do not show theirs.
	Installs    Revocations
	generations map[string]int // by component
}

// Generation returns the SBAT generation of a component, or 0 if the program lacks it.
func (p Program) Generation(component string) int { return p.generations[component] }

// IsShim reports whether the program is a shim of version 15.3 or later.
func (p Program) IsShim() bool { return p.generations["shim"] > 0 }

// ParseProgram reads a PE32+ file. Package debug/pe is not meant for untrusted input.
func ParseProgram(path string, data []byte) (Program, error) {
	from := func(off int64) []byte { return data[min(off, int64(len(data))):] }
	number := func(off int64, size int) int64 { // It is zero beyond the end.
		var b [8]byte
		copy(b[:size], from(off))
		return int64(le.Uint64(b[:]))
	}
	header := number(0x3c, 4)
	optional := header + 24
	if !bytes.HasPrefix(data, []byte("MZ")) || !bytes.HasPrefix(from(header), []byte("PE\x00\x00")) || number(optional, 2) != 0x20b {
		return Program{}, fmt.Errorf("%s is not a 64-bit EFI program", path)
	}
	const certificateTableSize, sectionSize, symbolSize = 148, 40, 18
	p := Program{Path: path, Signed: number(optional+certificateTableSize, 4) > 0}
	longNames := number(header+12, 4) + symbolSize*number(header+16, 4)
	for i := range min(number(header+6, 2), 96) {
		section := optional + number(header+20, 2) + i*sectionSize
		name := cString(from(section), 8)
		if off, err := strconv.ParseUint(strings.TrimPrefix(name, "/"), 10, 32); err == nil {
			name = cString(from(longNames+int64(off)), 16)
		}
		switch start := number(section+20, 4); name {
		case ".sbat":
			p.generations = generations(cString(from(start), min(number(section+16, 4), 64<<10)))
		case ".sbatlevel": // It has a version, and then the offsets of the automatic list and of an optional one.
			p.Installs = Revocations(cString(from(start+4+number(start+4, 4)), MaxRevocations))
		}
	}
	return p, nil
}

func cString(b []byte, limit int64) string {
	b, _, _ = bytes.Cut(b[:min(int64(len(b)), limit)], []byte{0})
	return string(b)
}
