package main

import (
	"bytes"
	"encoding/json"
	"os"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// printMessage writes m as indented JSON with the schema's field names. Fields
// without a value are there too, so that a script can rely on the shape.
func (a *app) printMessage(m proto.Message) error {
	b, err := (protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}).Marshal(m)
	if err != nil {
		return err
	}
	return a.printIndented(b) // protojson varies its white space on purpose
}

func (a *app) printIndented(document []byte) error {
	var out bytes.Buffer
	if err := json.Indent(&out, bytes.TrimSpace(a.withChanged(document)), "", "  "); err != nil {
		return err
	}
	out.WriteByte('\n')
	_, err := out.WriteTo(raw(a.out))
	return err
}

// printJSON writes v as indented JSON.
func (a *app) printJSON(v any) error {
	if m, ok := v.(proto.Message); ok {
		return a.printMessage(m)
	}
	var document bytes.Buffer
	enc := json.NewEncoder(&document)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return err
	}
	return a.printIndented(document.Bytes())
}

func isTerminal(f *os.File) bool {
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}
