package config

import (
	"fmt"
	"maps"
	"slices"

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

// tooManyEmpty returns a fault at the first key or list item without a value if there are more than
// maxKeys of them, because the parser copies all tokens for each.
func tooManyEmpty(b []byte) *Fault {
	tokens := slices.DeleteFunc(lexer.Tokenize(string(b)), func(tk *token.Token) bool { return tk.Type == token.CommentType })
	var empty []*token.Position
	var open []token.Type // the brackets around the token
	for i := 1; i+1 < len(tokens); i++ {
		previous, tk, next := tokens[i-1], tokens[i], tokens[i+1]
		endsEntry := next.Type == token.CollectEntryType || next.Type == token.MappingEndType
		below, isEmpty := next.Position.Line > tk.Position.Line, false
		switch tk.Type {
		case token.SequenceStartType, token.MappingStartType:
			open = append(open, tk.Type)
		case token.SequenceEndType, token.MappingEndType:
			open = open[:max(0, len(open)-1)]
		case token.SequenceEntryType:
			isEmpty = below && next.Position.Column <= tk.Position.Column
		case token.MappingValueType:
			deeper := next.Position.Column - previous.Position.Column
			isEmpty = endsEntry || below && (deeper < 0 || deeper == 0 && next.Type != token.SequenceEntryType)
		default:
			startsEntry := previous.Type == token.CollectEntryType || previous.Type == token.MappingStartType
			isEmpty = startsEntry && endsEntry && len(open) > 0 && open[len(open)-1] == token.MappingStartType
		}
		if isEmpty {
			empty = append(empty, tk.Position)
		}
	}
	if len(empty) <= maxKeys {
		return nil
	}
	return &Fault{Line: empty[0].Line, Column: empty[0].Column, Message: fmt.Sprintf("this and %d other entries have no value", len(empty)-1)}
}
