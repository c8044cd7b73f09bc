package catalog

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// formatSample is three lines of testdata/formats.txt.
type formatSample struct {
	format, name string // format is command, outcome or snapshot
	stored       []byte
	fields       string // as fieldsOf prints them
}

func formatSamples(t *testing.T) (samples []formatSample) {
	text, err := os.ReadFile("testdata/formats.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, paragraph := range strings.Split(strings.TrimSpace(string(text)), "\n\n")[1:] {
		lines := strings.Split(paragraph, "\n")
		s := formatSample{fields: lines[2]}
		s.format, s.name, _ = strings.Cut(lines[0], " ")
		if s.stored, err = hex.DecodeString(lines[1]); err != nil {
			t.Fatal(err)
		}
		samples = append(samples, s)
	}
	return samples
}

// One description both writes and reads a type, so a round trip would not notice
// that two fields have changed places. These samples do.
func TestStoredFormats(t *testing.T) {
	for _, s := range formatSamples(t) {
		t.Run(s.format+"/"+s.name, func(t *testing.T) {
			value, again, err := recode(s.format, s.stored)
			if err != nil {
				t.Fatal(err)
			}
			if got := fieldsOf(reflect.ValueOf(value)); got != s.fields {
				t.Errorf("decoded\n%s\nwant\n%s", got, s.fields)
			}
			if !bytes.Equal(again, s.stored) {
				t.Errorf("encoded\n%x\nwant\n%x", again, s.stored)
			}
			if v, ok := value.(Envelope); ok && Name(v.Cmd) != s.name {
				t.Errorf("the command is named %s", Name(v.Cmd))
			}
		})
	}
}

func TestEveryKindHasAStoredSample(t *testing.T) {
	var commands, records [256]bool
	for _, s := range formatSamples(t) {
		switch s.format {
		case "command":
			commands[s.stored[3]] = true
		case "snapshot":
			for b := s.stored[len(snapshotMagic)+4:]; len(b) > 0; b = b[recordHead+binary.BigEndian.Uint32(b[1:])+4:] {
				records[b[0]] = true
			}
		}
	}
	for i := range 256 {
		if known := commandTypes[i].read != nil; known != commands[i] {
			t.Errorf("command %v: known %v, has a sample %v", kind(i), known, commands[i])
		}
		cd := newDecoder(nil)
		newState().load(uint8(i), cd)
		known := i == recEnd || !strings.Contains(fmt.Sprint(cd.err), "unknown record type")
		if known != records[i] {
			t.Errorf("record type %d: known %v, has a sample %v", i, known, records[i])
		}
	}
}

// recode decodes b and encodes the value again.
func recode(format string, b []byte) (value any, again []byte, err error) {
	switch format {
	case "command":
		v, err := DecodeEnvelope(b)
		return v, EncodeEnvelope(v), err
	case "outcome":
		o, err := decodeOutcome(b)
		return o, o.encode(), err
	}
	s, err := readSnapshot(bytes.NewReader(b))
	if err != nil {
		return nil, nil, err
	}
	var out bytes.Buffer
	err = writeSnapshot(&out, s)
	return s, out.Bytes(), err
}

// fieldsOf prints v on one line. It follows pointers and leaves out fields that
// are zero, so a nil list differs from an empty one.
func fieldsOf(v reflect.Value) string {
	var parts []string
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return fieldsOf(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if !v.Field(i).IsZero() {
				parts = append(parts, v.Type().Field(i).Name+":"+fieldsOf(v.Field(i)))
			}
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			parts = append(parts, fieldsOf(key)+":"+fieldsOf(value))
		}
		slices.Sort(parts)
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			parts = append(parts, fieldsOf(v.Index(i)))
		}
	case reflect.String:
		return fmt.Sprintf("%q", v.String())
	case reflect.Bool:
		return fmt.Sprint(v.Bool())
	case reflect.Invalid:
		return "nil"
	default:
		if v.CanInt() {
			return fmt.Sprint(v.Int())
		}
		return fmt.Sprint(v.Uint())
	}
	return "{" + strings.Join(parts, " ") + "}"
}
