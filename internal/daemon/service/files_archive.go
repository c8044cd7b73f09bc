package service

import (
	"context"
	"log/slog"
	"time"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
)

// PointDisks is an open recovery point, such as a view.View.
type PointDisks interface {
	Position() redoubt.Position
	Disks() []redoubt.Disk
	ReadAt(d redoubt.DiskID, p []byte, off uint64) error
	Close() error
}

// An ArchivedPoint is a point whose files are read without a site.
type ArchivedPoint struct {
	Time time.Time
	Open func(context.Context) PointDisks
}

// NewArchivedFiles returns a server for the files of one archived point, which answers as a node
// does for its own points. Call it through its method Client.
func NewArchivedFiles(p ArchivedPoint, logger *slog.Logger) (_ *admin.Server, stop func()) {
	f := newFiles(nil, logger)
	f.archived = &p
	return admin.NewServer(admin.ServerOptions{Service: archivedFiles{files: f}, Logger: logger}), f.appliances.Close
}

type archivedFiles struct {
	adminv1connect.UnimplementedAdminServiceHandler
	files *files
}

// GetStatus reports nothing wrong to a command that asks why it is waiting.
func (archivedFiles) GetStatus(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
	return &adminv1.GetStatusResponse{}, nil
}

func (a archivedFiles) ListFiles(ctx context.Context, r *adminv1.ListFilesRequest) (*adminv1.ListFilesResponse, error) {
	return a.files.ListFiles(ctx, r)
}

func (a archivedFiles) ReadFile(ctx context.Context, r *adminv1.ReadFileRequest, out *connect.ServerStream[adminv1.ReadPointResponse]) error {
	return a.files.ReadFile(ctx, r, out)
}

func (a archivedFiles) ReadTree(ctx context.Context, r *adminv1.ReadTreeRequest, out *connect.ServerStream[adminv1.ReadTreeResponse]) error {
	return a.files.ReadTree(ctx, r, out)
}
