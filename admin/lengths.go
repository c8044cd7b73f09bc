package admin

import (
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/redoubt-dr/redoubt"
)

// Limits of the strings in a request, in bytes. Handlers have stricter rules, but they quote what
// they refuse, in errors and in the log.
const (
	maxRequestName = 256 // leaves room for forms such as ROLE/NAME
	maxRequestText = 128 << 10
)

// nameFields are the fields of requests that hold a name or an ID.
var nameFields = map[protoreflect.Name]bool{
	"group": true, "groups": true, "name": true, "id": true, "disk": true, "node": true, "host": true, "runner": true, "role": true,
	"branch": true, "export": true, "label": true, "check": true, "script": true, "scripts": true, "run": true, "step": true, "skip": true,
	"point": true, "at": true, "bookmark": true, "old": true, "with": true, "without": true, "to": true, "kind": true, "direction": true, "uuid": true,
}

// checkLengths refuses a request with a string that is too long, wherever it is.
func checkLengths(request any) error {
	m, ok := request.(proto.Message)
	if !ok {
		return nil
	}
	return protorange.Range(m.ProtoReflect(), func(p protopath.Values) error {
		last := p.Index(-1)
		text, _ := last.Value.Interface().(string)
		n := len(text)
		if last.Step.Kind() == protopath.MapIndexStep {
			n = max(n, len(last.Step.MapIndex().String()))
		}
		if n <= maxRequestName {
			return nil
		}
		field := last.Step.FieldDescriptor()
		if field == nil { // an element of a list or map
			field = p.Index(-2).Step.FieldDescriptor()
		}
		limit := maxRequestText
		if nameFields[field.Name()] {
			limit = maxRequestName
		}
		if n <= limit {
			return nil
		}
		return &redoubt.Error{Op: "check the request field", Object: string(field.Name()),
			Err: fmt.Errorf("the value has %d bytes, and the limit is %d: %w", n, limit, redoubt.ErrInvalid), Hint: "see docs/reference/limits.md"}
	})
}
