package console

import (
	"context"
	"fmt"
	"mime"
	"net/http"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/restore/filerestore"
	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

// downloadPatience is how long a browser may take no data: it keeps a point open meanwhile.
const downloadPatience = 10 * time.Minute

// downloads serves the event log, and a disk, a file or a directory of a recovery point, as an attachment.
func downloads(c *admin.Client) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/download/disk", func(w http.ResponseWriter, r *http.Request) {
		group, disk := r.FormValue("group"), r.FormValue("disk")
		a := &attachment{w: w, name: func(p *adminv1.Position) string {
			return fmt.Sprintf("%s-%s-%d-%d.img", group, disk, p.GetEpoch(), p.GetLsn())
		}}
		at, err := admin.ParsePoint(r.FormValue("at"))
		if err == nil {
			err = c.ReadDisk(r.Context(), &adminv1.ReadPointRequest{Group: group, Disk: disk, Point: at}, 0, a)
		}
		a.end(r, err)
	})
	mux.HandleFunc("/download/file", func(w http.ResponseWriter, r *http.Request) {
		a := &attachment{w: w}
		file := filerestore.Source{Client: c, Group: r.FormValue("group"), Point: r.FormValue("at"), Path: r.FormValue("path")}
		if r.Form.Has("alone") {
			a.end(r, sendFile(r.Context(), a, file))
		} else {
			a.end(r, sendWithLogs(r.Context(), a, file))
		}
	})
	mux.HandleFunc("/download/archive", func(w http.ResponseWriter, r *http.Request) {
		dir := path.Clean("/" + r.FormValue("path"))
		a := &attachment{w: w}
		sink := filetree.NewTar(archiveBody{a, downloadName(dir) + ".tar"}, path.Base(dir))
		a.end(r, c.CopyTree(r.Context(), &adminv1.ReadTreeRequest{Group: r.FormValue("group"), Point: r.FormValue("at"), Path: []byte(dir), Extents: true}, 0, sink))
	})
	mux.HandleFunc("/download/events", func(w http.ResponseWriter, r *http.Request) {
		a := &attachment{w: w}
		a.end(r, sendEvents(r.Context(), archiveBody{a, "redoubt-events.csv"}, c, r.FormValue("filter")))
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet { // HEAD would read everything for nothing
			w.Header().Set("Allow", http.MethodGet)
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

func sendFile(ctx context.Context, to *attachment, file filerestore.Source) error {
	to.name = func(*adminv1.Position) string { return downloadName(file.Path) }
	return file.Client.CopyFile(ctx, &adminv1.ReadFileRequest{Group: file.Group, Point: file.Point, Path: []byte(file.Path)}, 0, to)
}

// sendWithLogs sends a file. If it is an SQLite database with a -wal or -journal file, it sends an
// archive of both, because the database alone would lack transactions or be damaged.
func sendWithLogs(ctx context.Context, to *attachment, file filerestore.Source) error {
	listed, err := file.Client.ListFiles(ctx, &adminv1.ListFilesRequest{Group: file.Group, Point: file.Point, Path: []byte(file.Path)})
	if err != nil {
		return admin.FromConnect(file.Client.Target(), adminv1connect.AdminServiceListFilesProcedure, err)
	}
	file.Point = listed.GetPoint() // The newest point may change between the reads.
	var suffixes []string
	if !listed.GetDirectory() && len(listed.GetEntries()) == 1 {
		if suffixes, err = file.Companions(ctx, listed.Entries[0].GetSize()); err != nil {
			return err
		}
	}
	if len(suffixes) == 0 {
		return sendFile(ctx, to, file)
	}
	dir, name := path.Split(path.Clean("/" + file.Path))
	request := &adminv1.ReadTreeRequest{Group: file.Group, Point: file.Point, Path: []byte(path.Clean(dir)), Extents: true, Paths: [][]byte{[]byte(name)}}
	for _, suffix := range suffixes {
		request.Paths = append(request.Paths, []byte(name+suffix))
	}
	return file.Client.CopyTree(ctx, request, 0, filetree.NewTar(archiveBody{to, downloadName(name) + ".tar"}, path.Base(dir)))
}

func downloadName(file string) string { return strings.ToValidUTF8(path.Base(file), "_") }

// attachment is an admin.PointSink that answers a request, with zeros for the holes.
type attachment struct {
	w          http.ResponseWriter
	name       func(*adminv1.Position) string
	begun      bool
	sent, size uint64
	zeros      [64 << 10]byte
}

func (a *attachment) Begin(h *adminv1.PointHeader) error {
	a.size = h.GetSize()
	a.w.Header().Set("Content-Length", strconv.FormatUint(a.size, 10))
	a.begin(a.name(h.GetPosition()))
	return nil
}

func (a *attachment) begin(name string) {
	a.begun = true
	header := a.w.Header()
	header.Set("Content-Type", "application/octet-stream") // a guest's page must not run as the console's
	header.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	header.Set("Cache-Control", "no-store")
}

// archiveBody writes an attachment whose length is not known in advance.
type archiveBody struct {
	to   *attachment
	name string
}

func (b archiveBody) Write(p []byte) (int, error) {
	if !b.to.begun {
		b.to.begin(b.name)
	}
	if err := b.to.write(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (a *attachment) Data(off uint64, b []byte) error {
	for a.sent < off {
		if err := a.write(a.zeros[:min(off-a.sent, uint64(len(a.zeros)))]); err != nil {
			return err
		}
	}
	return a.write(b)
}

func (a *attachment) write(b []byte) error {
	if err := http.NewResponseController(a.w).SetWriteDeadline(time.Now().Add(downloadPatience)); err != nil {
		return err
	}
	n, err := a.w.Write(b)
	a.sent += uint64(n)
	return err
}

// end refuses what has not begun, and cuts off what failed later: it must not look complete.
func (a *attachment) end(r *http.Request, err error) {
	switch {
	case !a.begun:
		admin.Refuse(a.w, r, err)
	case err != nil || a.Data(a.size, nil) != nil:
		panic(http.ErrAbortHandler)
	}
}
