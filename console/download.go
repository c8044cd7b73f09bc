package console

import (
	"fmt"
	"mime"
	"net/http"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

// downloadPatience is how long a browser may take no data: it keeps a point open meanwhile.
const downloadPatience = 10 * time.Minute

// downloads serves a disk, a file or a directory of a recovery point as an attachment.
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
		file := r.FormValue("path")
		a := &attachment{w: w, name: func(*adminv1.Position) string { return strings.ToValidUTF8(path.Base(file), "_") }}
		a.end(r, c.CopyFile(r.Context(), &adminv1.ReadFileRequest{Group: r.FormValue("group"), Point: r.FormValue("at"), Path: []byte(file)}, 0, a))
	})
	mux.HandleFunc("/download/archive", func(w http.ResponseWriter, r *http.Request) {
		dir := path.Clean("/" + r.FormValue("path"))
		a := &attachment{w: w}
		sink := filetree.NewTar(archiveBody{a, strings.ToValidUTF8(path.Base(dir), "_") + ".tar"}, path.Base(dir))
		a.end(r, c.CopyTree(r.Context(), &adminv1.ReadTreeRequest{Group: r.FormValue("group"), Point: r.FormValue("at"), Path: []byte(dir), Extents: true}, 0, sink))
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
