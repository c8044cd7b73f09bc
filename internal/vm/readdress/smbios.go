package readdress

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

const (
	// OEMPrefix starts every OEM string of this package. The format's version follows it.
	OEMPrefix  = "redoubt-addresses:"
	oemVersion = "1:"
	// A structure has at most 255 strings, so each string carries many rules.
	rulesPerString = 16
)

// OEMStrings returns the rules as SMBIOS OEM strings (type 11), or nil if there are none.
// docs/internals/formats/server.md has the format.
func (r Rules) OEMStrings() (oem []string) {
	if r.Empty() {
		return nil
	}
	var words []string
	for _, key := range slices.Sorted(maps.Keys(r.byKey)) {
		words = append(words, key+"="+r.byKey[key].value)
	}
	for chunk := range slices.Chunk(append(words, checksum(words)), rulesPerString) {
		oem = append(oem, OEMPrefix+oemVersion+strings.Join(chunk, " "))
	}
	return oem
}

func checksum(words []string) string {
	return fmt.Sprintf("crc32c=%08x", crc32.Checksum([]byte(strings.Join(words, " ")), crc32.MakeTable(crc32.Castagnoli)))
}

// FromOEMStrings returns the rules in a computer's OEM strings, and ignores those of other programs.
func FromOEMStrings(oem []string) (Rules, error) {
	const op = "read the address rules in the firmware's OEM strings"
	var words []string
	for _, s := range oem {
		if text, ok := strings.CutPrefix(s, OEMPrefix+oemVersion); ok {
			words = append(words, strings.Split(text, " ")...)
		} else if strings.HasPrefix(s, OEMPrefix) {
			return Rules{}, &redoubt.Error{Op: op, Err: redoubt.ErrVersion, Hint: "upgrade Redoubt in this machine"}
		}
	}
	if words == nil {
		return Rules{}, nil
	}
	words, sum := words[:len(words)-1], words[len(words)-1]
	if sum != checksum(words) {
		return Rules{}, &redoubt.Error{Op: op, Err: fmt.Errorf("their checksum does not match: %w", redoubt.ErrCorrupt)}
	}
	mapping := map[string]string{}
	for _, word := range words {
		key, value, _ := strings.Cut(word, "=")
		if !IsKey(key) {
			return Rules{}, &redoubt.Error{Op: op, Object: fmt.Sprintf("%q", word), Err: redoubt.ErrVersion, Hint: "upgrade Redoubt in this machine"}
		}
		mapping[key] = value
	}
	return Parse(mapping)
}

// oemStrings returns the OEM strings in an SMBIOS structure table. Each structure starts with its type
// and the length of its fixed part. Its strings follow that part, and two zero bytes end them.
func oemStrings(table []byte) (oem []string) {
	const typeOEMStrings = 11
	for len(table) >= 4 && int(table[1]) <= len(table) {
		text, rest, _ := bytes.Cut(table[table[1]:], []byte{0, 0})
		if table[0] == typeOEMStrings {
			oem = append(oem, strings.Split(string(text), "\x00")...)
		}
		table = rest
	}
	return oem
}
