package filerestore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

// adviceLimit bounds each search that only adds a warning to a restore.
const adviceLimit = 15 * time.Second

// OpenedParents returns a warning for each directory above the place that admits more people than it
// did in a recovery point. The restored file may have relied on it.
func (p *Place) OpenedParents(ctx context.Context, c *admin.Client, group, point string) []string {
	below, _ := under(p.mount.Point, p.Dir.Name())
	if below == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, adviceLimit)
	defer cancel()
	s := &parentComparer{top: p.mount.Point, last: below}
	_ = c.CopyTree(ctx, &adminv1.ReadTreeRequest{Group: group, Point: point, Path: []byte(p.mount.top), Only: []byte(below)}, 0, s) // s ends it with an error
	return s.warnings
}

// parentComparer is an admin.TreeSink that stops at the directory last.
type parentComparer struct {
	top, last string
	warnings  []string
}

var errEnough = errors.New("the rest of the tree is not needed")

func (s *parentComparer) Entry(e *adminv1.TreeEntry) error {
	name := string(e.GetPath())
	if dir, err := os.Open(path.Join(s.top, name)); err == nil {
		if name != "." && filetree.AdmitsMore(dir, e) {
			s.warnings = append(s.warnings, fmt.Sprintf("%q is open to more people than it was in the recovery point (mode %04o), so check who can read the restored files", dir.Name(), e.GetMode()&0o7777))
		}
		_ = dir.Close()
	}
	if name == s.last || name != "." && !strings.HasPrefix(s.last, name+"/") {
		return errEnough
	}
	return nil
}

func (*parentComparer) Begin(*adminv1.TreeHeader) error  { return nil }
func (*parentComparer) Data(uint64, []byte) error        { return errEnough }
func (*parentComparer) Damage(*adminv1.TreeDamage) error { return errEnough }
func (*parentComparer) End() error                       { return nil }
