package filediff

import (
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

// Point is a tree in a recovery point. Its function completes a request with the group, the point and
// the path, and sends the tree to the sink. If the point lacks the path, it sends nothing and returns nil.
type Point func(ctx context.Context, r *adminv1.ReadTreeRequest, sink admin.TreeSink) error

// List implements Tree. It receives the whole listing first, so that its request has ended when
// content is read.
func (p Point) List(ctx context.Context) filetree.Listing {
	return spooled(filetree.Stored(func(sink admin.TreeSink) error {
		return p(ctx, &adminv1.ReadTreeRequest{NoContent: true}, sink)
	}))
}

var (
	errNotSent = errors.New("the node has listed the file, but cannot read it")
	errEnough  = errors.New("the rest of the file is not needed")
)

func (p Point) read(ctx context.Context, files map[string]*reader) error {
	request := &adminv1.ReadTreeRequest{}
	for name, r := range files {
		if r.err = errNotSent; name != "." {
			request.Paths = append(request.Paths, []byte(name))
		}
	}
	if err := p(ctx, request, &contentSink{files: files}); !errors.Is(err, errEnough) {
		return err
	}
	return nil
}

// contentSink is an admin.TreeSink that fills readers.
type contentSink struct {
	files   map[string]*reader
	current *reader
}

func (s *contentSink) Entry(e *adminv1.TreeEntry) error {
	if s.current = s.files[string(e.GetPath())]; s.current != nil {
		s.current.size, s.current.err = e.GetSize(), nil
	}
	return nil
}

func (s *contentSink) Data(off uint64, b []byte) error {
	if r := s.current; r != nil && !r.write(off, b) && r.limit < r.size && len(s.files) == 1 {
		return errEnough
	}
	return nil
}

func (s *contentSink) Damage(d *adminv1.TreeDamage) error {
	if r := s.files[string(d.GetPath())]; r != nil {
		r.err = errors.New(d.GetProblem())
	}
	return nil
}

func (*contentSink) Begin(*adminv1.TreeHeader) error { return nil }
func (*contentSink) End() error                      { return nil }
