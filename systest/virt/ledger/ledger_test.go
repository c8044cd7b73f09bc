package ledger

import (
	"bytes"
	"strings"
	"testing"
)

func TestReadFindsEachFault(t *testing.T) {
	third := Entry{N: 3, Boot: 7, Follows: 7}
	for want, sector := range map[string][]byte{
		"":                third.Bytes(),
		"missing":         nil,
		"damaged":         third.Bytes()[:100],
		"another history": Entry{N: 3, Boot: 8, Follows: 7}.Bytes(),
	} {
		disks := [][]byte{make([]byte, Size), make([]byte, Size)}
		for i, s := range [][]byte{Entry{N: 1, Boot: 7}.Bytes(), Entry{N: 2, Boot: 7, Follows: 7}.Bytes(), sector, Entry{N: 4, Boot: 7, Follows: 7}.Bytes()} {
			disk, offset := Place(uint64(i+1), len(disks))
			copy(disks[disk][offset:], s)
		}
		entries, err := Read(bytes.NewReader(disks[0]), bytes.NewReader(disks[1]))
		if want == "" && len(entries) != 4 || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("want %q: %d entries, %v", want, len(entries), err)
		}
	}
}
