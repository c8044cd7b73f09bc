package admin

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"strings"
	"unicode"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
)

// Elsewhere is for a handler that serves a part of the schema: it embeds an Elsewhere
// and overrides what it serves. NewHandler refuses the rest with redoubt.ErrState.
// The zero value is usable.
type Elsewhere struct {
	adminv1connect.UnimplementedAdminServiceHandler
	Why  string // such as "this node is a source"
	Hint string // which node to ask instead
}

// partial is a handler that embeds an Elsewhere.
type partial interface {
	refuse(procedure string, request any) error
}

// refuse returns the refusal of a request; nil stands for one that was not read.
func (e Elsewhere) refuse(procedure string, request any) error {
	object := ""
	switch r := request.(type) {
	case interface{ GetGroup() string }:
		object = r.GetGroup()
	case interface{ GetName() string }:
		object = r.GetName()
	case interface{ GetId() string }:
		object = r.GetId()
	}
	return &redoubt.Error{Op: spaced(path.Base(procedure)), Object: object,
		Err:  fmt.Errorf("%s: %w", cmp.Or(e.Why, "this server does not support the request"), redoubt.ErrState),
		Hint: cmp.Or(e.Hint, "send the request to the other site with --server https://HOST:PORT: some requests work only on a protected host, others only on a secondary node")}
}

// spaced returns the name of a method as words: AddBookmark is "add bookmark".
func spaced(method string) string {
	var out strings.Builder
	for i, r := range method {
		if unicode.IsUpper(r) && i > 0 {
			out.WriteByte(' ')
		}
		out.WriteRune(unicode.ToLower(r))
	}
	return out.String()
}

// unserved reports whether err is that of a method which the handler does not override. An error
// that the handler passes on from another server is not.
func unserved(err error) bool {
	var ce *connect.Error
	return errors.As(err, &ce) && ce.Code() == connect.CodeUnimplemented && !connect.IsWireError(ce)
}
