package config

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"
)

// A Tree is a YAML value of any shape. Decode fills a field of this type without checking its keys.
// A single value is kept as text, whatever YAML thinks of its type.
type Tree struct {
	Kind  treeKind
	Text  string   // of a Scalar
	Keys  []string // of a Mapping, in the order of the file
	Items []Tree   // of a List, or the values of the Keys
}

// A treeKind is the shape of a Tree.
type treeKind int

// The shapes.
const (
	Scalar treeKind = iota
	Mapping
	List
)

func (d *decoder) tree(n ast.Node, key string, t *Tree) {
	switch n := n.(type) {
	case *ast.MappingNode, *ast.MappingValueNode:
		t.Kind = Mapping
		for _, p := range d.pairs(n, key) {
			name, item := p.Key.GetToken().Value, Tree{}
			d.where[join(key, name)] = positionOf(p.Key)
			d.tree(p.Value, join(key, name), &item)
			t.Keys, t.Items = append(t.Keys, name), append(t.Items, item)
		}
	case *ast.SequenceNode:
		t.Kind, t.Items = List, make([]Tree, len(n.Values))
		for i, e := range n.Values {
			at := fmt.Sprintf("%s[%d]", key, i)
			d.where[at] = positionOf(e)
			d.tree(e, at, &t.Items[i])
		}
	case *ast.NullNode:
		d.faultAt(n, key, "has no value", "")
	default:
		d.scalar(n, key, func(s string) error { t.Text = s; return nil })
	}
}

// TreeOf returns the Tree from which Decode would read v. It leaves out the fields that have their zero value.
func TreeOf(v any) Tree {
	r := reflect.Indirect(reflect.ValueOf(v))
	if t, ok := r.Interface().(Tree); ok {
		return t
	}
	t := Tree{Kind: Mapping}
	add := func(name string, v reflect.Value) {
		t.Keys, t.Items = append(t.Keys, name), append(t.Items, TreeOf(v.Interface()))
	}
	switch r.Kind() {
	case reflect.Struct:
		for i := range r.NumField() {
			if !r.Field(i).IsZero() {
				add(r.Type().Field(i).Tag.Get("yaml"), r.Field(i))
			}
		}
	case reflect.Map:
		values := map[string]reflect.Value{}
		for k, v := range r.Seq2() {
			values[k.String()] = v
		}
		for _, name := range slices.Sorted(maps.Keys(values)) {
			add(name, values[name])
		}
	case reflect.Slice:
		t.Kind = List
		for _, v := range r.Seq2() {
			t.Items = append(t.Items, TreeOf(v.Interface()))
		}
	default:
		return Tree{Text: fmt.Sprint(r.Interface())}
	}
	return t
}

// YAML returns a Mapping as a document without anchors.
func (t Tree) YAML() []byte {
	if len(t.Items) == 0 {
		return []byte(t.leaf() + "\n")
	}
	return t.appendBlock(nil, "", "")
}

// appendBlock writes the items of t. The first line starts with first, and the others with indent.
func (t Tree) appendBlock(b []byte, first, indent string) []byte {
	for i, item := range t.Items {
		label := "-"
		if t.Kind == Mapping {
			label = quote(t.Keys[i]) + ":"
		}
		label, first = first+label, indent
		inner := indent + "  "
		switch {
		case t.Kind == Mapping && textBlock.MatchString(item.Text):
			header := " |-\n"
			if strings.HasSuffix(item.Text, "\n") {
				header = " |\n"
			}
			b = append(b, label+header+inner+strings.ReplaceAll(strings.TrimSuffix(item.Text, "\n"), "\n", "\n"+inner)+"\n"...)
		case len(item.Items) == 0:
			b = append(b, label+" "+item.leaf()+"\n"...)
		case t.Kind == List:
			b = item.appendBlock(b, label+" ", inner)
		default:
			b = item.appendBlock(append(b, label+"\n"...), inner, inner)
		}
	}
	return b
}

// Lines returns each single value as "KEY: VALUE", with keys such as stages[0].name.
func (t Tree) Lines(key string) (lines []string) {
	for i, item := range t.Items {
		at := fmt.Sprintf("%s[%d]", key, i)
		if t.Kind == Mapping {
			at = join(key, t.Keys[i])
		}
		if lines = append(lines, item.Lines(at)...); len(item.Items) == 0 {
			lines = append(lines, at+": "+item.leaf())
		}
	}
	return lines
}

// leaf writes a Tree that has no items.
func (t Tree) leaf() string {
	return [...]string{Scalar: quote(t.Text), Mapping: "{}", List: "[]"}[t.Kind]
}

var (
	// plainText needs no quotes, unless it is otherType, which some YAML programs would change.
	plainText = regexp.MustCompile(`^[\pL\pN/(]([ :]?[\pL\pN_./@=,+*()-])*$`)
	otherType = regexp.MustCompile(`^(?i:y|n|yes|no|on|off|null|0[0-9a-fox_]+|[0-9_]*[.e][0-9_e+-]*|[0-9]+[_:-][0-9_:.tz+ -]*)$`)
	// textBlock has several lines of ASCII without spaces at their ends, as certificates have.
	textBlock = regexp.MustCompile(`^([!-~]( *[!-~])*\n)+[!-~]( *[!-~])*\n?$`)
)

func quote(s string) string {
	if plainText.MatchString(s) && !otherType.MatchString(s) {
		return s
	}
	return strconv.Quote(strings.ToValidUTF8(s, "\uFFFD"))
}
