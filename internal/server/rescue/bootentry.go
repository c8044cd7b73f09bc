package rescue

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

const (
	efiVariables = "/sys/firmware/efi/efivars"
	efiGlobal    = "-8be4df61-93ca-11d2-aa0d-00e098032b8c"
	// efiAttributes precede a variable's value: non-volatile, and accessible at boot and at run time.
	efiAttributes = "\x07\x00\x00\x00"
)

// restoreBootEntry makes the firmware start an EFI_LOAD_OPTION next, and first from then on. It reuses
// an equal entry, and deletes none.
func restoreBootEntry(dir string, option []byte) error {
	short := shorten(option)
	paths, err := filepath.Glob(filepath.Join(dir, "Boot[0-9A-F][0-9A-F][0-9A-F][0-9A-F]"+efiGlobal))
	if err != nil {
		return err
	}
	number, free := -1, 0
	for _, path := range paths { // in ascending order
		var n int
		value, err := os.ReadFile(path)
		if _, bad := fmt.Sscanf(filepath.Base(path), "Boot%04X", &n); err != nil || bad != nil {
			return errors.Join(err, bad)
		}
		if len(value) > 4 && (bytes.Equal(value[4:], option) || bytes.Equal(value[4:], short)) {
			number = n
		}
		if n == free {
			free++
		}
	}
	if number < 0 {
		if short == nil {
			return errors.New("the server's entry names no partition, so the firmware must find the fallback loader")
		}
		number = free
		if err := writeVariable(dir, fmt.Sprintf("Boot%04X", number), short); err != nil {
			return err
		}
	}
	old, err := os.ReadFile(filepath.Join(dir, "BootOrder"+efiGlobal))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	order := binary.LittleEndian.AppendUint16(nil, uint16(number))
	for n := range slices.Chunk(old[min(len(old), 4):], 2) {
		if !bytes.Equal(n, order[:2]) {
			order = append(order, n...)
		}
	}
	// Some firmware rewrites the order at each start, but honours BootNext.
	return errors.Join(writeVariable(dir, "BootOrder", order), writeVariable(dir, "BootNext", order[:2]))
}

// writeVariable replaces a variable. efivarfs needs the attributes and the value in one write.
func writeVariable(dir, name string, value []byte) error {
	f, err := os.OpenFile(filepath.Join(dir, name+efiGlobal), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(append([]byte(efiAttributes), value...))
	return errors.Join(err, f.Close())
}

// shorten returns a load option whose device path starts at the partition, which the firmware finds on
// any controller. It returns nil if the option is malformed or names no partition.
//
// An option has 4 bytes of attributes, the length of its paths in 2 bytes, a description in UTF-16 that ends
// with a zero, the paths, and data for the loader. Each node of a path starts with its type, subtype and length.
func shorten(option []byte) []byte {
	const media, hardDrive, endOfPath = 4, 1, 0x7f
	le := binary.LittleEndian
	start := 8
	for start <= len(option) && le.Uint16(option[start-2:]) != 0 {
		start += 2
	}
	if start > len(option) {
		return nil
	}
	end := start + int(le.Uint16(option[4:]))
	for at := start; at+4 <= end && end <= len(option) && option[at] != endOfPath; at += max(4, int(le.Uint16(option[at+2:]))) {
		if option[at] == media && option[at+1] == hardDrive {
			short := slices.Concat(option[:start], option[at:])
			le.PutUint16(short[4:], uint16(end-at))
			return short
		}
	}
	return nil
}
