package demo

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
)

// samplePath matches the paths that writeFiles can put into a script for debugfs.
var samplePath = regexp.MustCompile(`^` + showcaseDisk + `/([\w-][\w.-]*(/[\w-][\w.-]*)?)$`)

// restore replaces the call RestoreFiles, which needs a mounted disk. It reads the files from the
// recovery point as a host would, and writes them back under their own names.
func (g *Guided) restore(_ context.Context, r *adminv1.RestoreFilesRequest) (*adminv1.RestoreFilesResponse, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	ctx, cancel := context.WithTimeout(g.running, time.Minute)
	defer cancel()
	if err := g.putBack(ctx, r); err != nil {
		return nil, admin.ToConnect(adminv1connect.AdminServiceRestoreFilesProcedure, &redoubt.Error{Op: "restore files of", Object: r.Group, Err: err})
	}
	name := []byte(path.Join("/", string(r.Path)))
	return &adminv1.RestoreFilesResponse{Host: g.host(r.Group).Name, Restored: name, Original: name, Point: r.Point}, nil
}

func (g *Guided) putBack(ctx context.Context, r *adminv1.RestoreFilesRequest) error {
	m := samplePath.FindStringSubmatch(strings.TrimPrefix(string(r.Path), "/"))
	if m == nil {
		return fmt.Errorf("the demo restores only its sample files: %w", redoubt.ErrInvalid)
	}
	dir, err := os.MkdirTemp(g.Dir, "restore")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	to := filepath.Join(dir, "copy")
	if err := g.as("guest", "files", "get", "--at="+r.Point, "--to="+to, "--", r.Group, "/"+m[0])(ctx); err != nil {
		return err
	}
	found := files{}
	err = filepath.WalkDir(to, func(name string, e os.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			found[m[1]+strings.TrimPrefix(name, to)], err = os.ReadFile(name)
		}
		return err
	})
	if err != nil || len(found) == 0 {
		return err
	}
	return g.writeFiles(ctx, r.Group, found)
}
