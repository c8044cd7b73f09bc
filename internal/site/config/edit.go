package config

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/redoubt-dr/redoubt"
)

// ReplaceValue returns a YAML document in which the given keys have the value to wherever they had
// the value from. Keys are written without indexes, as in stages[].node. If to is empty, the values
// are removed from their lists. All other bytes stay the same, so comments and layout survive.
//
// It tries each place where the text has the old value, and keeps an edit only if the document
// then differs in exactly one of the wanted values.
func ReplaceValue(doc []byte, keys []string, from, to string) ([]byte, error) {
	values, err := valuesOf(doc)
	if err != nil {
		return nil, err
	}
	wanted := func(v keyValue) bool { return v.value == from && slices.Contains(keys, v.key) }
	isWantedEdit := func(edited []keyValue) bool {
		for i, v := range values {
			if !wanted(v) {
				continue
			}
			replacement := []keyValue{{v.key, to}}
			if to == "" {
				replacement = nil
			}
			if slices.Equal(edited, slices.Concat(values[:i], replacement, values[i+1:])) {
				return true
			}
		}
		return false
	}
	// Going backwards keeps the remaining places valid, also if an edit removes the start of their line.
	places := regexp.MustCompile(`["']?[\w.-]*`+regexp.QuoteMeta(from)+`[\w.-]*["']?`).FindAllIndex(doc, -1)
	for _, place := range slices.Backward(places) {
		if place[1] > len(doc) || place[1]-place[0] > len(from)+2 {
			continue
		}
		for _, candidate := range editsAt(doc, place[0], place[1], to) {
			if edited, err := valuesOf(candidate); err == nil && isWantedEdit(edited) {
				doc, values = candidate, edited
				break
			}
		}
	}
	if i := slices.IndexFunc(values, wanted); i >= 0 {
		return nil, &redoubt.Error{Op: "change", Object: values[i].key, Err: fmt.Errorf("the value %s cannot be edited in place: %w", from, redoubt.ErrInvalid)}
	}
	return doc, nil
}

var (
	itemStart   = regexp.MustCompile(`(?m)^ *- +\z`)
	restOfLine  = regexp.MustCompile(`\A.*\n?`)
	commaBefore = regexp.MustCompile(`,\s*\z`)
	commaAfter  = regexp.MustCompile(`\A\s*, *`)
)

// editsAt returns the documents that may result from replacing the value at doc[start:end], which includes its quotes.
func editsAt(doc []byte, start, end int, to string) [][]byte {
	before, after := doc[:start], doc[end:]
	if to == "" {
		switch {
		case commaAfter.Match(after):
			after = commaAfter.ReplaceAll(after, nil)
		case commaBefore.Match(before):
			before = commaBefore.ReplaceAll(before, nil)
		default:
			before, after = itemStart.ReplaceAll(before, nil), restOfLine.ReplaceAll(after, nil)
		}
		return [][]byte{slices.Concat(before, after)}
	}
	text := to
	if mark := doc[start]; mark == '"' || mark == '\'' {
		text = string(mark) + to + string(mark)
	}
	return [][]byte{slices.Concat(before, []byte(text), after), slices.Concat(before, []byte(strconv.Quote(to)), after)}
}

type keyValue struct{ key, value string }

// valuesOf returns the single values of a document in their order.
func valuesOf(doc []byte) (values []keyValue, _ error) {
	var t Tree
	err := DecodeStored(doc, &t, func() Faults { return nil })
	t.Walk(func(key string, value *string) { values = append(values, keyValue{key, *value}) })
	return values, err
}

// Walk calls visit for each single value, which it may change. Keys have no indexes, as in stages[].name.
func (t *Tree) Walk(visit func(key string, value *string)) { t.walk("", visit) }

func (t *Tree) walk(key string, visit func(string, *string)) {
	if t.Kind == Scalar {
		visit(key, &t.Text)
	}
	for i := range t.Items {
		below := key + "[]"
		if t.Kind == Mapping {
			below = join(key, t.Keys[i])
		}
		t.Items[i].walk(below, visit)
	}
}
