package console

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/klauspost/compress/gzhttp"
)

//go:embed dist
var dist embed.FS

// pages serves the built application. Its files keep their names over an upgrade, so a
// browser asks each time whether its copy is current.
func pages() http.Handler {
	return gzhttp.GzipHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := "dist/" + cmp.Or(strings.TrimPrefix(r.URL.Path, "/"), "index.html")
		b, err := dist.ReadFile(name)
		if err != nil {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Cache-Control", "no-cache")
		w.Header().Set("ETag", fmt.Sprintf(`W/"%x"`, sha256.Sum256(b)))
		http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(b))
	}))
}
