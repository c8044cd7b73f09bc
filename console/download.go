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
)

// downloadPatience is how long a browser may take no data: it keeps a point open meanwhile.
const downloadPatience = 10 * time.Minute

// downloads serves a disk or a file of a recovery point as an attachment.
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
	a.begun, a.size = true, h.GetSize()
	header := a.w.Header()
	header.Set("Content-Type", "application/octet-stream") // a guest's page must not run as the console's
	header.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": a.name(h.GetPosition())}))
	header.Set("Content-Length", strconv.FormatUint(a.size, 10))
	header.Set("Cache-Control", "no-store")
	return nil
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
