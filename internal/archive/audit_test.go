package archive

import (
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
)

// A pack is replaced by junk of the same size. The server allows that only after its lock has ended.
func testReplacedPack(r *rig) {
	d := newDisk(8 * mib)
	d.scramble(0, 2*mib)
	first := r.writeBriefly(d)
	d.scramble(4*mib, mib/2)
	second := r.writeBriefly(d)
	r.awaitExpiry(first)
	r.awaitExpiry(second)
	for _, v := range r.server.Versions(r, r.name) {
		if v.Size > mib/2 && v.Size < mib {
			must(r, r.server.Client.RemoveObject(r.Context(), r.name, v.Key, minio.RemoveObjectOptions{VersionID: v.VersionID}))
			r.put(v.Key, make([]byte, v.Size))
		}
	}
	third, sent := r.write(d, probeLock)
	if d.expect(r.T, r.a, third); sent > mib {
		r.Errorf("%d bytes were uploaded to replace half a MiB", sent)
	}
	before := r.proxy.Traffic().Downloaded
	ids, err := r.a.Incomplete(r.Context(), first.Group, []Point{first, second, third})
	if must(r, err); len(ids) != 1 || !ids[second.ID] || r.proxy.Traffic().Downloaded-before > mib/8 {
		r.Errorf("the incomplete points are %v, want %s without a download of packs", ids, second.ID)
	}
}

func testDocuments(r *rig) {
	for _, value := range []string{"old", "new", "new"} {
		must(r, r.a.PutDocument(r.Context(), "secret-name", value))
	}
	must(r, r.a.PutDocument(r.Context(), "other", "other"))
	r.server.HideAll(r, r.name)
	r.collect(nil)
	all, err := r.a.Documents(r.Context(), "secret-name")
	must(r, err)
	var value string
	if must(r, r.a.ReadDocument(r.Context(), all[0], &value)); len(all) != 2 || value != "new" {
		r.Errorf("the newest of %d revisions is %q", len(all), value)
	}

	p, _ := r.write(newDisk(mib), probeLock)
	must(r, r.a.UpdateMarks(r.Context(), p.Group, func(p *Point) { p.Suspect = true }))
	r.proxy.Inject(func(q *http.Request) s3test.Fault {
		if strings.Contains(q.URL.Path, "/documents/") {
			return s3test.Corrupt
		}
		return s3test.None
	})
	r.fails(r.a.ReadMarks(r.Context(), []Point{p}), errDamaged, "documents")
}
