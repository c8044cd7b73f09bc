package config

import (
	"fmt"
	"maps"

	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/token"
)

const (
	// maxFaults is how many faults of a document are listed.
	maxFaults = 100
	// maxKeys limits the keys of one mapping, because the parser's time grows with their square. No
	// valid document comes near it.
	maxKeys = 512
)

// limited returns the first maxFaults faults, and one that counts the rest.
func (fs Faults) limited() Faults {
	if len(fs) <= maxFaults {
		return fs
	}
	return append(fs[:maxFaults:maxFaults], Fault{Message: fmt.Sprintf("%d more problems are not listed", len(fs)-maxFaults), Hint: "fix the listed problems first"})
}

// tooManyKeys returns a fault if a block mapping has more than maxKeys keys.
func tooManyKeys(b []byte) *Fault {
	keys := map[int]int{} // of the mappings that are open, by column
	closeBeyond := func(column int) { maps.DeleteFunc(keys, func(c, _ int) bool { return c > column }) }
	flow := 0
	for _, tk := range lexer.Tokenize(string(b)) {
		switch {
		case tk.Type == token.SequenceStartType || tk.Type == token.MappingStartType:
			flow++
		case tk.Type == token.SequenceEndType || tk.Type == token.MappingEndType:
			flow = max(0, flow-1)
		case flow > 0:
		case tk.Type == token.SequenceEntryType:
			closeBeyond(tk.Position.Column)
		case tk.Type == token.MappingValueType && tk.Prev != nil:
			at := tk.Prev.Position
			closeBeyond(at.Column)
			if keys[at.Column]++; keys[at.Column] > maxKeys {
				return &Fault{Line: at.Line, Column: at.Column, Message: "too many keys", Hint: fmt.Sprintf("a YAML mapping can have at most %d keys", maxKeys)}
			}
		}
	}
	return nil
}
