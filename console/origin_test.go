package console

import (
	"io/fs"
	"strings"
	"testing"
)

func TestOtherHostsAndSitesAreRefused(t *testing.T) {
	v := newBed(t).signedIn(alice)
	for _, request := range []string{"POST " + rpcPath + "GetStatus", "GET /session", "POST /session", "DELETE /session", "GET /download/disk"} {
		v.want(421, request, "{}", "Host: other.example")
		v.want(421, request, "{}", "Host: 127.0.0.1")
		for _, header := range []string{"Origin: https://other.example", "Origin: null", "Origin: http://127.0.0.1:1", "Sec-Fetch-Site: cross-site", "Sec-Fetch-Site: same-site"} {
			v.want(403, request, "{}", header)
		}
	}
	v.want(200, "POST "+rpcPath+"GetStatus", "{}", "Origin: "+v.url, "Sec-Fetch-Site: same-origin")
	v.want(200, "GET /", "", "Sec-Fetch-Site: cross-site") // a link in a mail
}

// All files together are within the limit of the first page, as they are sent.
func TestPagesAreSmallAndLockedDown(t *testing.T) {
	v, sent := newBed(t).visitor(), 0
	for _, name := range must(fs.Glob(dist, "dist/*")) {
		request := "GET " + strings.TrimPrefix(name, "dist")
		answer, body := v.send(request, "", "Accept-Encoding: gzip")
		sent += len(body)
		if policy := answer.Header.Get("Content-Security-Policy"); !strings.Contains(policy, "default-src 'self';") || strings.Contains(policy, "unsafe") {
			t.Errorf("%s: policy %q", name, policy)
		}
		v.want(304, request, "", "If-None-Match: "+answer.Header.Get("ETag"))
	}
	if t.Logf("%d bytes", sent); sent < 10_000 || sent > 300_000 {
		t.Error("want at most 300 KB")
	}
}
