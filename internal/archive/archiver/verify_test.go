package archiver

import (
	"net/http"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
	"github.com/redoubt-dr/redoubt/policy"
)

// A manifest that the server refuses to return is not damaged, and must not cause a full upload.
func testRefusedManifest(s *site) {
	s.setUp(s.request())
	s.write("g")
	s.after(0)
	s.scheduler.stop() // This empties the cache of manifests.
	s.set(func() { s.schedule = policy.Archive{} })
	s.proxy.Inject(func(r *http.Request) s3test.Fault {
		if strings.Contains(r.URL.Path, "/points/") {
			return s3test.Denied
		}
		return s3test.None
	})
	s.after(day)
	if st := s.status("g"); st.Damage != "" || st.Newest.Damaged {
		s.Errorf("the point counts as damaged: %v", st)
	}
}
