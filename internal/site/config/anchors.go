package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"
)

const (
	// maxExpanded limits the size of a document in which each alias counts as a copy of its anchor.
	maxExpanded = 4 << 20
	// valueSize is what a key or value counts besides its text.
	valueSize = 16
)

// Places has the positions of a document's keys.
type Places struct{ where map[string]position }

// Locate gives a fault the place of its key, or of what that key is missing from.
func (p Places) Locate(f Fault) Fault {
	at := (&decoder{where: p.where}).nearest(f.Key)
	f.Line, f.Column = at.line, at.column
	return f
}

// DecodeWithAnchors is Decode for a document that may have anchors, aliases and merge keys. It ignores
// top-level keys that start with "x-", which give anchors a place. A value that comes from an anchor
// has the anchor's position.
func DecodeWithAnchors(b []byte, v any, check func() Faults) (Places, error) {
	d := &decoder{anchors: map[string]anchor{}}
	err := decode(d, b, v, check)
	return Places{d.where}, err
}

type anchor struct {
	value ast.Node
	size  int
}

// expandedDocument decodes a document after resolving its aliases.
func (d *decoder) expandedDocument(body ast.Node, v reflect.Value) {
	if body = d.expand(body); len(d.faults) > 0 {
		return
	}
	if m, ok := body.(*ast.MappingNode); ok {
		m.Values = slices.DeleteFunc(m.Values, func(p *ast.MappingValueNode) bool { return strings.HasPrefix(p.Key.GetToken().Value, "x-") })
	}
	d.usable = true
	d.value(body, "", v)
}

// expand replaces the aliases below n by the nodes of their anchors, which it does not copy. It stops at the first fault.
func (d *decoder) expand(n ast.Node) ast.Node {
	if len(d.faults) > 0 || n == nil {
		return n
	}
	start, out := d.size, n
	d.size += valueSize
	switch n := n.(type) {
	case *ast.AnchorNode:
		out = d.expand(n.Value)
		d.anchors[n.Name.GetToken().Value] = anchor{out, d.size - start}
	case *ast.AliasNode:
		name := n.Value.GetToken().Value
		a, ok := d.anchors[name]
		if !ok {
			d.faultAt(n, "", "the alias has no anchor above it", "define the anchor first, or put a value that starts with * in quotes")
			return n
		}
		out, d.size = a.value, d.size+a.size
	case *ast.SequenceNode:
		for i, e := range n.Values {
			n.Values[i] = d.expand(e)
		}
	case *ast.MappingNode:
		n.Values = d.merge(n.Values)
	case *ast.MappingValueNode:
		out = &ast.MappingNode{BaseNode: n.BaseNode, Start: n.Start, Values: d.merge([]*ast.MappingValueNode{n})}
	case *ast.LiteralNode:
		d.size += len(n.Value.Value)
	default:
		d.size += len(n.GetToken().Value)
	}
	if d.size > maxExpanded && len(d.faults) == 0 {
		d.faultAt(n, "", fmt.Sprintf("with its aliases written out, the file would be larger than %s", Size(maxExpanded)), "")
	}
	return out
}

// merge expands the values of a mapping, and replaces "<<" by the keys that it adds. A mapping's own
// keys win over merged ones, and an earlier merged key over a later one.
func (d *decoder) merge(pairs []*ast.MappingValueNode) (out []*ast.MappingValueNode) {
	var merged []*ast.MappingValueNode
	seen := map[string]bool{}
	for _, p := range pairs {
		if p.Value = d.expand(p.Value); len(d.faults) > 0 {
			return nil
		}
		switch p.Key.(type) {
		case *ast.MergeKeyNode:
			sources := []ast.Node{p.Value}
			if list, ok := p.Value.(*ast.SequenceNode); ok {
				sources = list.Values
			}
			for _, source := range sources {
				merged = append(merged, d.pairs(source, "<<")...)
			}
		case *ast.AnchorNode, *ast.AliasNode, *ast.TagNode, *ast.MappingKeyNode:
			d.faultAt(p.Key, "", "a key must be plain or quoted text", "put an anchor after the colon, or on a line above the keys that it names")
		default:
			name := p.Key.GetToken().Value
			if seen[name] {
				d.faultAt(p.Key, name, "the key is used twice", "")
			}
			seen[name], out, d.size = true, append(out, p), d.size+valueSize+len(name)
		}
	}
	for _, p := range merged {
		if name := p.Key.GetToken().Value; !seen[name] {
			seen[name], out = true, append(out, p)
		}
	}
	return out
}
