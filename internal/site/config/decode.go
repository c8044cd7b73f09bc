package config

import (
	"encoding"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"

	"github.com/redoubt-dr/redoubt"
)

type position struct{ line, column int }

// decoder puts a YAML tree into a struct. The YAML library's own strict mode
// stops at the first unknown key and forgets where values stood; an operator
// with five faults wants to see five, and a rule that a value breaks later
// must still name its line.
type decoder struct {
	faults Faults
	where  map[string]position // of every value that was seen
	said   []string            // keys whose absence is explained by a misspelling nearby
	usable bool                // the document is a mapping, so rules can be checked
	stored bool                // taken before: no fault for letters that were misread then
	broken bool                // some bytes are not UTF-8

	anchors map[string]anchor // nil if they are not allowed
	size    int               // of what has been expanded
}

func (d *decoder) document(b []byte, v reflect.Value) {
	b, bad := text(b)
	if bad != nil {
		d.faults = append(d.faults, *bad)
		return
	}
	defer func() { d.faults = blameSpaces(b, d.faults, d.usable) }()
	if tk := tooDeep(b, d.anchors != nil); tk != nil {
		f := Fault{Message: "values are nested too deeply", Hint: "a valid file has only a few levels, and no YAML anchors or tags"}
		if d.anchors != nil {
			f.Hint = "a valid file has only a few levels, and no YAML tags"
		}
		if tk.Position != nil {
			f.Line, f.Column = tk.Position.Line, tk.Position.Column
		}
		d.faults = append(d.faults, f)
		return
	}
	if bad := tooManyKeys(b); bad != nil {
		d.faults = append(d.faults, *bad)
		return
	}
	if d.anchors != nil { // Other documents are too small for it to matter.
		if bad := tooManyEmpty(b); bad != nil {
			d.faults = append(d.faults, *bad)
			return
		}
	}
	if bad := badEscape(b); bad != nil && !d.stored {
		d.faults = append(d.faults, *bad)
		return
	}
	d.broken = !utf8.Valid(b) && !d.stored
	file, err := parser.ParseBytes(b, 0)
	if err != nil {
		d.syntax(err)
		blameLayout(b, &d.faults[len(d.faults)-1])
		return
	}
	var body ast.Node
	for _, doc := range file.Docs {
		if _, directive := doc.Body.(*ast.DirectiveNode); directive || doc.Body == nil {
			continue
		}
		if body != nil {
			d.faultAt(doc.Body, "", "the file has a second YAML document", "a file can hold only one document")
			return
		}
		body = doc.Body
	}
	if body == nil {
		d.faults = append(d.faults, Fault{Message: "the file is empty", Hint: "examples are in packaging/examples"})
		return
	}
	if d.anchors != nil {
		d.expandedDocument(body, v)
		return
	}
	d.usable = true
	d.value(body, "", v)
}

func (d *decoder) value(n ast.Node, key string, v reflect.Value) {
	d.where[key] = positionOf(n)
	if t, ok := v.Addr().Interface().(*Tree); ok {
		d.tree(n, key, t)
		return
	}
	if _, ok := v.Addr().Interface().(encoding.TextUnmarshaler); ok {
		d.scalar(n, key, func(s string) error { return setScalar(v, s) })
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		d.value(n, key, v.Elem())
	case reflect.Struct:
		if p, ok := v.Addr().Interface().(interface{ preset() }); ok {
			p.preset()
		}
		d.mapping(n, key, v)
	case reflect.Slice:
		d.sequence(n, key, v)
	case reflect.Map:
		d.dictionary(n, key, v)
	default:
		d.scalar(n, key, func(s string) error { return setScalar(v, s) })
	}
}

// setScalar reads a single value.
func setScalar(v reflect.Value, s string) error {
	if u, ok := v.Addr().Interface().(encoding.TextUnmarshaler); ok {
		return u.UnmarshalText([]byte(s))
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(s)
		return nil
	case reflect.Int:
		i, err := strconv.ParseInt(s, 10, 32)
		v.SetInt(i)
		return number(err)
	case reflect.Uint16:
		i, err := strconv.ParseUint(s, 10, 16)
		v.SetUint(i)
		return number(err)
	case reflect.Bool:
		switch s { // the spellings of YAML 1.2
		case "true", "True", "TRUE":
			v.SetBool(true)
		case "false", "False", "FALSE":
			v.SetBool(false)
		default:
			return &redoubt.Error{Hint: "true or false", Err: redoubt.ErrInvalid}
		}
		return nil
	}
	panic("config: cannot decode type " + v.Type().String()) // a field's type that nobody taught us
}

func number(err error) error {
	if err != nil {
		return &redoubt.Error{Hint: "a whole decimal number", Err: redoubt.ErrInvalid}
	}
	return nil
}

// pairs returns the keys below n with their values.
func (d *decoder) pairs(n ast.Node, key string) []*ast.MappingValueNode {
	switch m := n.(type) {
	case *ast.MappingNode:
		return m.Values
	case *ast.MappingValueNode:
		return []*ast.MappingValueNode{m}
	}
	hint := ""
	if _, empty := n.(*ast.NullNode); empty {
		hint = "indent its keys below it, or write {} if it has none"
	}
	d.faultAt(n, key, "expected nested keys, found "+describe(n), hint)
	return nil
}

// dictionary reads keys that the user chooses.
func (d *decoder) dictionary(n ast.Node, key string, v reflect.Value) {
	v.Set(reflect.MakeMap(v.Type()))
	for _, p := range d.pairs(n, key) {
		name, e := p.Key.GetToken().Value, reflect.New(v.Type().Elem()).Elem()
		d.value(p.Value, join(key, name), e)
		v.SetMapIndex(reflect.ValueOf(name), e)
	}
}

func (d *decoder) mapping(n ast.Node, key string, v reflect.Value) {
	fields := map[string]reflect.Value{}
	var names []string
	for i := range v.NumField() {
		if name := v.Type().Field(i).Tag.Get("yaml"); name != "-" {
			fields[name] = v.Field(i)
			names = append(names, name)
		}
	}
	for _, p := range d.pairs(n, key) {
		name := p.Key.GetToken().Value
		f, ok := fields[name]
		if !ok {
			best := nearestName(name, names)
			d.faultAt(p.Key, join(key, name), "unknown key", suggestion(best, names))
			if best != "" {
				d.said = append(d.said, join(key, best))
			}
			continue
		}
		d.value(p.Value, join(key, name), f)
	}
}

func (d *decoder) sequence(n ast.Node, key string, v reflect.Value) {
	s, ok := n.(*ast.SequenceNode)
	if !ok {
		d.faultAt(n, key, "expected a list, found "+describe(n), "write [a, b] or lines that begin with -")
		return
	}
	v.Set(reflect.MakeSlice(v.Type(), len(s.Values), len(s.Values)))
	for i, e := range s.Values {
		d.value(e, fmt.Sprintf("%s[%d]", key, i), v.Index(i))
	}
}

// scalar takes the text as it stands in the file, whatever YAML thinks of its
// type: a disk named 007 or no keeps its name.
func (d *decoder) scalar(n ast.Node, key string, set func(string) error) {
	var text string
	switch s := n.(type) {
	case *ast.StringNode:
		text = s.Value
	case *ast.LiteralNode: // a block of lines
		text = s.Value.Value
	case *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode, *ast.InfinityNode, *ast.NanNode:
		text = n.GetToken().Value
	default:
		d.faultAt(n, key, "expected a single value, found "+describe(n), "")
		return
	}
	if d.broken && strings.ContainsRune(text, utf8.RuneError) {
		d.faultAt(n, key, "has characters that are not UTF-8", "save the file as UTF-8; to convert Windows text, use iconv -f CP1252 -t UTF-8")
		return
	}
	if err := set(text); err != nil {
		d.faultAt(n, key, fmt.Sprintf("%q is not valid", text), redoubt.Hint(err))
	}
}

func (d *decoder) faultAt(n ast.Node, key, msg, hint string) {
	p := positionOf(n)
	d.faults = append(d.faults, Fault{Line: p.line, Column: p.column, Key: key, Message: msg, Hint: hint})
}

// failed reports whether a fault of key, or of something above it, is known.
func (d *decoder) failed(key string) bool {
	if slices.Contains(d.said, key) && d.where[key] == (position{}) {
		return true
	}
	for _, f := range d.faults {
		if key == f.Key || f.Key == "" || strings.HasPrefix(key, f.Key+".") || strings.HasPrefix(key, f.Key+"[") {
			return true
		}
	}
	return false
}

// nearest returns the place of key, or of what it is missing from.
func (d *decoder) nearest(key string) position {
	for {
		if p, ok := d.where[key]; ok || key == "" {
			return p
		}
		key = key[:max(0, strings.LastIndexAny(key, ".["))]
	}
}

func (d *decoder) syntax(err error) {
	f := Fault{Message: err.Error(), Hint: "indent with two spaces per level"}
	if ye, ok := errors.AsType[yamlError](err); ok {
		f.Message = ye.GetMessage()
		if strings.Contains(f.Message, "escape character") {
			f.Hint = singleQuotes
		}
		if tk := ye.GetToken(); tk != nil && tk.Position != nil {
			f.Line, f.Column = tk.Position.Line, tk.Position.Column
		}
	}
	d.faults = append(d.faults, f)
}
