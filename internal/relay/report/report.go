// Package report lets hosts, relays and the nodes of the secondary site show the same way of a
// group's writes. A host and its relays exchange reports, and both report to the site, sparingly.
//
// A report is hearsay: it is kept in memory, shown, and decides nothing.
package report

import (
	"bytes"
	"compress/flate"
	"fmt"
	"io"
	"strings"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Proto is the protocol by which a host exchanges reports with a relay.
const Proto = "redoubt-report/1"

const method = "relay.report"

// Bounds of a report.
const (
	maxBytes   = 1 << 20 // inflated
	maxParts   = 1 << 15 // messages in it
	maxText    = 400     // characters of a string
	maxSeconds = 1e9
)

// envelope is a report on the wire.
type envelope struct {
	From *pki.Identity `json:"from,omitempty"` // set by a node that passes it on
	Data []byte        `json:"data,omitempty"` // a RelayReport, deflated
}

func pack(r *adminv1.RelayReport) envelope {
	r = proto.CloneOf(r)
	tidy(r.ProtoReflect())
	plain, _ := proto.Marshal(r) // tidy leaves no string that it refuses
	var b bytes.Buffer
	w, _ := flate.NewWriter(&b, flate.DefaultCompression)
	_, _ = w.Write(plain) // into memory
	_ = w.Close()
	return envelope{Data: b.Bytes()}
}

func (e envelope) unpack() (*adminv1.RelayReport, error) {
	r := &adminv1.RelayReport{}
	plain, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(e.Data)), maxBytes+1))
	if err == nil {
		err = proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(plain, r)
	}
	switch {
	case len(plain) > maxBytes || tidy(r.ProtoReflect()) > maxParts:
		return nil, fmt.Errorf("the relay status report is too large: %w", redoubt.ErrInvalid)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", redoubt.ErrInvalid, err)
	}
	return r, nil
}

// tidy leaves nothing in m that a terminal would obey or JSON could not say. It returns how many
// messages m is made of.
func tidy(m protoreflect.Message) (parts int) {
	if t, ok := m.Interface().(*timestamppb.Timestamp); ok && !t.IsValid() {
		t.Reset()
	}
	for f, v := range m.Range {
		switch {
		case f.IsMap():
			for _, each := range v.Map().Range {
				parts += tidy(each.Message())
			}
		case f.IsList():
			for i := range v.List().Len() {
				parts += tidy(v.List().Get(i).Message())
			}
		case f.Kind() == protoreflect.MessageKind:
			parts += tidy(v.Message())
		case f.Kind() == protoreflect.StringKind:
			m.Set(f, protoreflect.ValueOfString(fmt.Sprintf("%.*s", maxText, strings.Map(printable, v.String()))))
		case f.Kind() == protoreflect.FloatKind && !(v.Float() >= 0 && v.Float() <= maxSeconds):
			m.Clear(f)
		}
	}
	return parts + 1
}

func printable(r rune) rune {
	if unicode.IsPrint(r) {
		return r
	}
	return ' '
}
