package admin

import (
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

type headerSink struct{ TreeSink }

func (headerSink) Begin(*adminv1.TreeHeader) error { return nil }

// A file that is restored without its ACL may be open to more people than the original was.
func TestTreeWithoutAttributesIsRefused(t *testing.T) {
	for header, want := range map[*adminv1.TreeHeader]error{
		{HasAttributes: true, Comparable: true}: nil,
		{HasAttributes: true}:                   redoubt.ErrState,
		{Comparable: true}:                      redoubt.ErrState,
	} {
		r := treeReader{sink: headerSink{}}
		if _, err := r.message(&adminv1.ReadTreeResponse{Part: &adminv1.ReadTreeResponse_Header{Header: header}}); !errors.Is(err, want) {
			t.Errorf("%v: got %v, want %v", header, err, want)
		}
	}
}
