package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
)

const mib = 1 << 20

// TestWithServer shares one server, which takes seconds to start.
func TestWithServer(t *testing.T) { s3test.Each(t, testWithServer) }

func testWithServer(t *testing.T, server *s3test.Server) {
	for name, test := range map[string]func(*rig){
		"copies": testCopies, "search": testSearch, "retention": testDefaultRetention, "lifecycle": testLifecycle, "options": testOptions, "outage": testOutage,
		"history": testHistory, "scattered": testScatteredWrites, "dedup": testDeduplication, "huge": testHugeDisk,
		"hidden": testHiddenObjectsAndFaults, "keys": testKeys, "resume": testResume, "verify": testVerify, "stall": testStall,
		"collect": testCollect, "lost-parent": testLostParent, "renew": testRenewal, "probe": testProbe, "lax": testProbeOfLaxServers,
		"emptied": testEmptiedBucket, "replaced": testReplacedPack, "revisions": testDocuments,
	} {
		t.Run(name, func(t *testing.T) {
			if name != "huge" { // it measures the heap
				t.Parallel()
			}
			server.MakeBucket(t, name, true)
			r := &rig{T: t, server: server, proxy: server.Proxy(t), name: name, key: secret.NewKey(), id: newIdentity(t)}
			r.a = New(r.connect(r.config()), r.key)
			test(r)
		})
	}
}

// A rig is an archive in a bucket of its own.
type rig struct {
	*testing.T
	server *s3test.Server
	proxy  *s3test.Proxy
	name   string
	key    secret.Key
	id     secret.Identity
	a      *Archive
	lsn    redoubt.LSN
}

func newIdentity(t testing.TB) secret.Identity {
	id, err := secret.NewIdentity()
	must(t, err)
	return id
}

func (r *rig) config() Config {
	return Config{URL: r.proxy.URL + "/" + r.name + "/site a", Credentials: Credentials{AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey}}
}

func (r *rig) connect(c Config) *Bucket {
	b, err := Connect(c)
	must(r, err)
	r.Cleanup(b.Close)
	return b
}

func (r *rig) request(d *testDisk, keep time.Duration) Request {
	r.lsn++
	return Request{Description: Description{Group: "secret-group", Position: redoubt.Position{Epoch: 1, LSN: r.lsn}, Time: time.Now()},
		Source: d, Recipient: r.id.Recipient(), Until: time.Now().Add(keep), Generation: time.Hour}
}

// write archives a point, and returns the bytes that passed the proxy on their way up.
func (r *rig) write(d *testDisk, keep time.Duration) (Point, int64) {
	r.Helper()
	before := r.proxy.Traffic().Uploaded
	p, err := r.a.Write(r.Context(), r.request(d, keep))
	must(r, err)
	return p, r.proxy.Traffic().Uploaded - before
}

// writeBriefly archives a point with the shortest lock that outlasts the upload.
func (r *rig) writeBriefly(d *testDisk) Point {
	r.Helper()
	for keep := time.Second; ; keep *= 2 {
		request := r.request(d, keep)
		request.Generation = 0
		p, err := r.a.Write(r.Context(), request)
		if err == nil || time.Now().Before(request.Until) {
			must(r, err)
			return p
		}
	}
}

// awaitExpiry returns when the server and the client agree that a point's lock has ended.
func (r *rig) awaitExpiry(p Point) { time.Sleep(time.Until(p.Until.Add(2 * time.Second))) }

// recover opens the archive with nothing but the recovery key.
func (r *rig) recover(id secret.Identity) (*Archive, []Point) {
	r.Helper()
	b := r.connect(r.config())
	keys, err := Keys(r.Context(), b, id)
	must(r, err)
	a := New(b, keys[0])
	points, err := a.Points(r.Context(), "")
	must(r, err)
	return a, points
}

func (r *rig) put(key string, content []byte) {
	_, err := r.server.Client.PutObject(r.Context(), r.name, key, bytes.NewReader(content), int64(len(content)), minio.PutObjectOptions{})
	must(r, err)
}

func (r *rig) collect(keep func(Point) bool) Collected {
	r.Helper()
	c, err := r.a.Collect(r.Context(), keep)
	must(r, err)
	return c
}

func (r *rig) fails(err, condition error, text string) {
	r.Helper()
	if !errors.Is(err, condition) || !strings.Contains(fmt.Sprint(err, redoubt.Hint(err)), text) {
		r.Errorf("got %v (hint: %s), want %v with %q", err, redoubt.Hint(err), condition, text)
	}
}

// testHistory archives random changes, with renewals and a growing disk, and reads every point back.
func testHistory(r *rig) {
	d, random := newDisk(2*mib+512), rand.New(rand.NewPCG(1, 2))
	d.write(2*mib, append(bytes.Repeat([]byte{7}, 512), make([]byte, blockSize-512)...))
	var history []*testDisk
	for i := range 24 {
		if i == 8 {
			d.size = 65<<30 + 2*mib
		}
		for range random.IntN(12) {
			off, n := uint64(random.IntN(448))*blockSize, (1+random.IntN(1+63*random.IntN(2)))*blockSize
			if i >= 8 {
				off += []uint64{0, 127 * mib, 65 << 30}[random.IntN(3)]
			}
			switch random.IntN(6) {
			case 0:
				d.trim(redoubt.Extent{Off: off, Len: uint64(n)})
			case 1:
				d.write(off, bytes.Repeat([]byte{byte(random.IntN(3))}, n))
			default:
				d.scramble(off, n)
			}
		}
		r.write(d, time.Duration(1+i)*25*time.Minute)
		history = append(history, d.clone())
	}
	a, points := r.recover(r.id)
	if len(points) != len(history) {
		r.Fatalf("got %d points", len(points))
	}
	for i, p := range points {
		history[i].expect(r.T, a, p)
		_, err := a.Verify(r.Context(), p, VerifyOptions{Source: history[i]})
		must(r, err)
	}
	reader := a.Open(r.Context(), points[len(points)-1])
	defer func() { must(r, reader.Close()) }()
	for off := uint64(0); off < 3*mib; {
		got := make([]byte, random.IntN(100_000))
		want := bytes.Clone(got)
		must(r, errors.Join(reader.ReadAt(1, got, off), d.ReadAt(1, want, off)))
		if off += uint64(len(got)); !bytes.Equal(got, want) {
			r.Fatalf("wrong content before offset %d", off)
		}
	}
	r.fails(reader.ReadAt(1, make([]byte, 2), d.size-1), redoubt.ErrOutOfRange, "data")
}

func testScatteredWrites(r *rig) {
	const size, writes = 32 * mib, 32
	d := newDisk(size)
	d.scramble(0, size)
	if _, sent := r.write(d, time.Hour); sent > size*101/100 {
		r.Errorf("the first point uploaded %d bytes for %d", sent, size)
	}
	// Each write changes another leaf, which is the worst case for a disk of this size.
	for point := range 14 {
		d.read = 0
		for i := range writes {
			d.scramble(uint64(i*size/writes+point*blockSize), blockSize)
		}
		p, sent := r.write(d, time.Hour)
		ratio := float64(sent) / (writes * blockSize)
		// From the fifth change on, chance decides how many of these few leaves are rewritten in full.
		if r.Logf("point %d uploaded %.3f times the changed bytes", point+2, ratio); point < 4 && ratio > 1.2 || ratio > 1.33 || d.read > writes*spans[1] {
			r.Errorf("point %d read %d bytes, and uploaded %d", point+2, d.read, sent)
		}
		if point == 0 {
			d.expect(r.T, r.a, p)
		}
	}
	d.read = 0
	if _, sent := r.write(d, time.Hour); sent > 2<<10 || d.read > 0 {
		r.Errorf("an unchanged point read %d bytes, and uploaded %d", d.read, sent)
	}
}

func testDeduplication(r *rig) {
	d := newDisk(1 << 30)
	data := d.scramble(0, 2*mib)
	d.write(200*mib+blockSize, data)
	d.write(300*mib, make([]byte, 8*mib))
	var text []byte
	for i := 0; len(text) < 2*mib; i++ {
		text = fmt.Appendf(text, "line %d of a log with the MARKER in it\n", i)
	}
	d.write(400*mib, text[:2*mib])
	if _, sent := r.write(d, time.Hour); sent > 2*mib+mib/4 {
		r.Errorf("a copy, zeros and text cost %d bytes", sent-2*mib)
	}
	d.scramble(500*mib, seedAfter)
	d.write(600*mib, data)
	p, sent := r.write(d, time.Hour)
	if sent > seedAfter+mib/4 {
		r.Errorf("a copy of older data cost %d bytes", sent-seedAfter)
	}
	d.expect(r.T, r.a, p)
	for _, v := range r.server.Versions(r, r.name) {
		all := append(r.server.Content(r, r.name, v), v.Key...)
		if bytes.Contains(all, []byte("MARKER")) || bytes.Contains(all, []byte("secret-group")) || bytes.Contains(all, data[:32]) {
			r.Errorf("%s contains plaintext", v.Key)
		}
	}
}

// testHugeDisk gives a 16 TiB disk a node in each slot of the root, and 1,024 on the next level.
func testHugeDisk(r *rig) {
	const size, places = 16 << 40, 1024
	d := newDisk(size)
	for i := range uint64(places) {
		d.scramble((i+1)*(size/places)-blockSize, blockSize)
	}
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	request, calls, peak := r.request(d, time.Hour), 0, uint64(0)
	request.Progress = func(_, _ uint64) {
		if calls++; calls%256 == 0 {
			peak = max(peak, heap())
		}
	}
	_, err := r.a.Write(r.Context(), request)
	must(r, err)
	if r.Logf("the heap had %d MiB", peak/mib); peak > 64*mib {
		r.Error("that is too much")
	}
	for i := range uint64(64) {
		d.scramble(i*(size/64), blockSize)
	}
	p, sent := r.write(d, time.Hour)
	if r.Logf("64 distant blocks cost %d bytes", sent); float64(sent) > 1.2*64*blockSize {
		r.Error("that is too much")
	}
	before := r.proxy.Traffic()
	a, points := r.recover(r.id)
	reader, got := a.Open(r.Context(), points[1]), make([]byte, blockSize)
	must(r, errors.Join(reader.ReadAt(1, got, size-blockSize), reader.Close()))
	after := r.proxy.Traffic()
	requests, received := after.Requests-before.Requests, after.Downloaded-before.Downloaded
	if r.Logf("the first read took %d requests and %d bytes", requests, received); requests > 16 || received > 64<<10 || !bytes.Equal(got, d.blocks[size-blockSize].data) {
		r.Error("the first read is wrong or too expensive")
	}
	_, err = r.a.Verify(r.Context(), p, VerifyOptions{Source: d, Parts: 16})
	must(r, err)
}

func testHiddenObjectsAndFaults(r *rig) {
	r.proxy.Inject(s3test.Every(7, s3test.Transient()...))
	r.proxy.LimitPages(8)
	d := newDisk(4 * mib)
	d.scramble(0, mib)
	r.write(d, time.Hour)
	first := d.clone()
	old := r.server.Versions(r, r.name)
	d.scramble(mib/2, mib)
	r.write(d, time.Hour)
	// Authentic objects of the first point are replayed on top of others, and under new names.
	for _, v := range r.server.Versions(r, r.name) {
		for _, o := range old {
			if strings.Contains(o.Key, "/points/") && strings.Contains(v.Key, "/points/") {
				for range maxCandidates + 1 {
					r.put(v.Key, r.server.Content(r, r.name, o))
				}
				r.put(v.Key+"0", r.server.Content(r, r.name, o))
			}
		}
	}
	r.server.HideAll(r, r.name)
	check := func(want int) {
		a, points := r.recover(r.id)
		if len(points) != want {
			r.Fatalf("got %d points, want %d", len(points), want)
		}
		first.expect(r.T, a, points[0])
		d.expect(r.T, a, points[want-1])
	}
	check(2)
	r.proxy.Inject(nil)
	r.a = New(r.connect(r.config()), r.key)
	d.scramble(0, blockSize)
	if _, sent := r.write(d, 3*time.Hour); sent > 64<<10 {
		r.Errorf("the next point uploaded %d bytes", sent)
	}
	if c := r.collect(nil); c.Points != 3 || c.Deleted < 2*maxCandidates || c.Missing != 0 {
		r.Errorf("collected %+v", c)
	}
	check(3)
}

// The server is lost, and an empty one takes its address while the writer keeps running.
func testEmptiedBucket(r *rig) {
	d := newDisk(mib)
	d.scramble(0, blockSize)
	r.write(d, 48*time.Hour)
	r.name += "-again"
	r.server.MakeBucket(r, r.name, true)
	r.a.bucket = r.connect(r.config())
	r.write(d, time.Hour)
	a, points := r.recover(r.id)
	d.expect(r.T, a, points[0])
}

func testKeys(r *rig) {
	_, err := Keys(r.Context(), r.a.bucket, r.id)
	r.fails(err, redoubt.ErrNotFound, "there is no archive")
	d := newDisk(mib)
	d.scramble(0, blockSize)
	p, _ := r.write(d, 48*time.Hour)
	next := newIdentity(r)
	_, err = Keys(r.Context(), r.a.bucket, next)
	r.fails(err, secret.ErrWrongKey, next.Recipient().Fingerprint())
	must(r, r.a.StoreKey(r.Context(), next.Recipient()))
	must(r, New(r.a.bucket, r.key).StoreKey(r.Context(), next.Recipient()))
	for _, id := range []secret.Identity{r.id, next} {
		a, points := r.recover(id)
		d.expect(r.T, a, points[0])
	}
	files := 0
	for _, v := range r.server.Versions(r, r.name) {
		_, until, err := r.server.Client.GetObjectRetention(r.Context(), r.name, v.Key, v.VersionID)
		if must(r, err); until.Before(p.Until) {
			r.Errorf("%s is locked only until %s", v.Key, until)
		}
		files += strings.Count(v.Key, "/keys/")
	}
	if files != 2 {
		r.Errorf("there are %d key files", files)
	}
}

func testResume(r *rig) {
	const parts = 24
	d := newDisk(128 << 30)
	for i := range uint64(parts) {
		d.scramble(i*5<<30, 3*mib)
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	request := r.request(d, time.Hour)
	request.checkpointBytes = packSize
	request.Progress = func(read, _ uint64) {
		if read > (parts-1)*3*mib {
			cancel()
		}
	}
	_, err := r.a.Write(ctx, request)
	r.fails(err, context.Canceled, "")
	if _, points := r.recover(r.id); len(points) != 0 {
		r.Fatalf("a checkpoint is listed: %v", points)
	}
	d.scramble(0, blockSize)
	p, sent := r.write(d, time.Hour)
	if sent > parts*3*mib-packSize {
		r.Errorf("the second attempt uploaded %d bytes", sent)
	}
	d.expect(r.T, r.a, p)
}

func testVerify(r *rig) {
	d := newDisk(1 << 30)
	d.scramble(0, mib)
	d.scramble(200*mib, 2*mib)
	p, _ := r.write(d, time.Hour)
	var total uint64
	for part := range 3 {
		n, err := r.a.Verify(r.Context(), p, VerifyOptions{Source: d, Part: part, Parts: 3})
		must(r, err)
		total += n
	}
	if total != 3*mib {
		r.Errorf("the parts have %d bytes", total)
	}
	for _, off := range []uint64{blockSize, 100 * mib, 199 * mib} {
		other := d.clone()
		other.write(off, bytes.Repeat([]byte{1}, blockSize))
		_, err := r.a.Verify(r.Context(), p, VerifyOptions{Source: other})
		r.fails(err, redoubt.ErrCorrupt, "differs from the site's copy")
	}
	longer := *p.manifest
	longer.Until = p.Until.Add(24 * time.Hour)
	longer.manifest = &longer
	_, err := r.a.Verify(r.Context(), longer.Point, VerifyOptions{})
	r.fails(err, redoubt.ErrCorrupt, "is not locked until")
	r.proxy.Inject(func(q *http.Request) s3test.Fault {
		if q.Header.Get("Range") != "" {
			return s3test.Corrupt
		}
		return s3test.None
	})
	_, err = r.a.Verify(r.Context(), p, VerifyOptions{})
	r.fails(err, redoubt.ErrCorrupt, "fails authentication")
	_, err = New(r.a.bucket, r.key).Points(r.Context(), "")
	r.fails(err, redoubt.ErrCorrupt, "no authentic version")
}

func testStall(r *rig) {
	c := r.config()
	c.Stall = time.Second
	var hung atomic.Bool
	r.proxy.Inject(func(q *http.Request) s3test.Fault {
		if q.Method == http.MethodPut && !hung.Swap(true) {
			return s3test.Hang
		}
		return s3test.None
	})
	must(r, New(r.connect(c), r.key).StoreKey(r.Context(), r.id.Recipient()))
	c.Attempts = 2
	r.proxy.Inject(s3test.Every(1, s3test.SlowDown))
	r.fails(r.connect(c).Probe(r.Context()), redoubt.ErrUnavailable, "SlowDown")

	r.proxy.Inject(func(q *http.Request) s3test.Fault {
		if strings.Contains(q.URL.Path, "/packs/") {
			return s3test.Denied
		}
		return s3test.None
	})
	d := newDisk(mib)
	d.scramble(0, mib)
	_, err := r.a.Write(r.Context(), r.request(d, time.Hour))
	r.fails(err, redoubt.ErrDenied, "s3:PutObject")
}

func testCollect(r *rig) {
	d := newDisk(8 * mib)
	d.scramble(0, mib)
	r.writeBriefly(d)
	d.scramble(4*mib, 2*mib)
	brief := r.writeBriefly(d)
	r.awaitExpiry(brief)
	if c := r.collect(func(p Point) bool { return p.ID == brief.ID }); c.Points != 1 {
		r.Fatalf("collected %+v", c)
	}
	// The kept point has no lock, so it must survive a time in which its manifest cannot be read.
	r.proxy.Inject(func(q *http.Request) s3test.Fault {
		if strings.Contains(q.URL.Path, brief.ID) {
			return s3test.Denied
		}
		return s3test.None
	})
	_, err := New(r.a.bucket, r.key).Collect(r.Context(), func(Point) bool { return true })
	r.fails(err, redoubt.ErrDenied, "s3:GetObjectVersion")
	r.proxy.Inject(nil)
	a, points := r.recover(r.id)
	d.expect(r.T, a, points[0])

	// A collection runs when the next point has extended its locks, but has no manifest yet.
	d.trim(redoubt.Extent{Off: 4 * mib, Len: 2 * mib})
	var during Collected
	other := New(r.connect(r.config()), r.key)
	r.proxy.Inject(func(q *http.Request) s3test.Fault {
		if q.Method == http.MethodPut && strings.Contains(q.URL.Path, "/points/") {
			during, _ = other.Collect(r.Context(), func(Point) bool { return false })
		}
		return s3test.None
	})
	_, sent := r.write(d, time.Hour)
	r.proxy.Inject(nil)
	if c := r.collect(nil); sent > 64<<10 || during.DeletedBytes < 2*mib || c.Points != 1 || c.Missing != 0 || c.StoredBytes > mib+64<<10 {
		r.Errorf("uploaded %d bytes, collected %+v meanwhile and %+v afterwards", sent, during, c)
	}
	// Junk that cannot even be read takes the name of a collected manifest.
	r.put("site a/"+brief.manifest.object.Name, []byte("needs a key of the server"))
	r.proxy.Inject(func(q *http.Request) s3test.Fault {
		if strings.Contains(q.URL.Path, brief.ID) {
			return s3test.Denied
		}
		return s3test.None
	})
	a, points = r.recover(r.id)
	d.expect(r.T, a, points[0])
}

func TestLastPoints(t *testing.T) {
	var points []Point // by the time of their writes
	for _, p := range []struct {
		group           redoubt.GroupID
		id, consistency string
		sequence        uint64
	}{
		{"clock", "old", "crash", 1}, {"clock", "last", "crash", 3}, {"clock", "from the future", "crash", 2},
		{"resync", "older", "crash", 1}, {"resync", "consistent", "app", 2}, {"resync", "torn", Inconsistent, 3},
	} {
		m := &manifest{Point: Point{ID: p.id, Description: Description{Group: p.group, Consistency: p.consistency}}, Sequence: p.sequence}
		m.manifest = m
		points = append(points, m.Point)
	}
	if got, want := lastPoints(points), map[string]bool{"last": true, "from the future": true, "consistent": true, "torn": true}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// testLostParent collects an expired point just before the next one extends the locks of its packs.
func testLostParent(r *rig) {
	d := newDisk(mib)
	d.scramble(0, mib)
	r.awaitExpiry(r.writeBriefly(d))
	d.scramble(0, blockSize)
	request := r.request(d, time.Hour)
	request.Progress = func(_, _ uint64) { r.collect(nil) }
	_, err := r.a.Write(r.Context(), request)
	must(r, err)
	a, points := r.recover(r.id)
	d.expect(r.T, a, points[len(points)-1])
}

func testRenewal(r *rig) {
	var extensions atomic.Int64
	r.proxy.Inject(func(q *http.Request) s3test.Fault {
		if q.Method == http.MethodPut && q.URL.Query().Has("retention") {
			extensions.Add(1)
		}
		return s3test.None
	})
	d := newDisk(4 * mib)
	d.scramble(0, 4*mib)
	r.write(d, time.Hour)
	d.trim(redoubt.Extent{Off: mib / 4, Len: 4 * mib})
	if r.write(d, 90*time.Minute); extensions.Load() != 0 {
		r.Errorf("%d locks were extended within a generation", extensions.Load())
	}
	var p Point
	for _, keep := range []time.Duration{3 * time.Hour, 5 * time.Hour, time.Hour, 4 * time.Hour} {
		p, _ = r.write(d, keep)
		_, err := r.a.Verify(r.Context(), p, VerifyOptions{Source: d})
		must(r, err)
	}
	must(r, r.a.newStore(p.manifest.Pages, 0).eachPack(r.Context(), func(p pack) error {
		if p.Size > mib {
			r.Errorf("a mostly dead pack of %d bytes is still in use", p.Size)
		}
		return nil
	}))
}
