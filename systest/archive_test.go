package systest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
)

// The archive is written through a faulty network by nodes that are killed. Then an intruder hides
// every object, both sites are destroyed, and the bucket and the recovery key must be enough.
func TestArchiveOutlivesBothSites(t *testing.T) {
	b := newArchiveBed(t)
	b.setUp()
	first := b.archiveDespiteKills()
	second := b.archiveChanges()
	b.archiveHugeDisk()
	b.listsAfterPruning(first)

	b.proxy.Inject(nil)
	b.site.Close()
	for _, n := range b.site.Nodes() {
		b.must(os.RemoveAll(filepath.Join(n.Dir, "data")))
		b.must(os.RemoveAll(filepath.Join(n.Dir, "id")))
	}
	for _, d := range b.site.Disks {
		b.must(os.Remove(d.Path))
	}
	b.must(os.Remove(b.huge))
	b.holdsNoPlainText()
	b.Logf("%d objects were overwritten and delete-marked", b.server.HideAll(t, archiveBucket))

	b.serves(second)
	b.proxy.Inject(s3test.Every(7, s3test.Transient()...))
	b.proxy.LimitPages(5)
	b.refusesAnotherKey()
	var listed struct {
		Points []struct{ Group, Point string }
	}
	b.must(json.Unmarshal([]byte(b.fromBucket("points", groupName, "--json")), &listed))
	for _, p := range []redoubt.Position{first, second} {
		if !slices.Contains(listed.Points, struct{ Group, Point string }{groupName, p.String()}) {
			t.Fatalf("the bucket does not list %s: %v", p, listed)
		}
		b.restores(p)
	}
	fetched := filepath.Join(b.dir, "fetched")
	b.fromBucket("files", "get", groupName, "/root/letter.txt", "--to", fetched)
	b.fileIs(fetched, archiveLetter)
	b.restoresHugeDisk()
	b.fromBucket("verify")
	b.continuesAtANewSite()
}

func (b *archiveBed) setUp() {
	n := b.site.Targets[0]
	b.server.MakeBucket(b.T, "unlocked", false)
	b.refusal(n, "Object Lock", append([]string{"archive", "setup"}, b.bucketFlags("unlocked")...)...)
	b.refusal(n, "the site has no archive", "archive", "now", groupName, "--keep", "1d")
	b.must(b.site.Call(b.ctx, n, nil, append([]string{"archive", "setup", "--verify-every", "1d"}, b.bucketFlags(archiveBucket+"/site")...)...))
	b.refusal(n, "maximum of 400d", "archive", "now", groupName, "--keep", "3000d")
	for _, dir := range []string{"data", "log"} {
		b.must(filepath.WalkDir(filepath.Join(n.Dir, dir), func(path string, _ os.DirEntry, _ error) error {
			if info, bad := os.Stat(path); bad == nil && info.Mode().IsRegular() && info.Size() <= 64<<20 {
				if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(s3test.SecretKey)) {
					b.Errorf("%s has the bucket's secret key in clear", path)
				}
			}
			return nil // The daemon may have just deleted the file.
		}))
	}
}

// archiveDespiteKills lets a policy archive the first point. One owner is killed while it uploads
// data, and its successor when the manifest is all that is missing.
func (b *archiveBed) archiveDespiteKills() redoubt.Position {
	b.change(300)
	b.must(b.clients()[1].Write(bytes.Repeat([]byte(archiveMarker), 4096/len(archiveMarker)), 8192, true))
	p := b.safe()

	var hangAt atomic.Pointer[string]
	reached, faults := make(chan struct{}, 1), s3test.Every(5, s3test.Transient()...)
	b.proxy.Inject(func(r *http.Request) s3test.Fault {
		if at := hangAt.Load(); at != nil && r.Method == http.MethodPut && strings.Contains(r.URL.Path, *at) && hangAt.CompareAndSwap(at, nil) {
			reached <- struct{}{}
			return s3test.Hang
		}
		return faults(r)
	})
	b.proxy.LimitPages(2)
	hangAt.Store(new("/packs/"))
	for _, policy := range []string{"name: later\nmatch: {groups: {size: huge}}\narchive: {every: 0s}\n", "name: vault\narchive: {every: 300d, keep: 600d}\n"} {
		b.must(b.site.Call(b.ctx, b.site.Targets[0], nil, "policy", "put", b.file("policy.yaml", policy)))
		b.wait(b.site.Targets[0], "the host to report its labels", func(*adminv1.GetStatusResponse, *adminv1.Group) error {
			out, err := b.site.Run(b.ctx, "--socket", b.site.Targets[0].AdminSocket(), "policy", "explain", hugeGroup)
			return errors.Join(err, missingWords(out, "later@1 off"))
		})
	}
	var killed *site.Node
	for _, next := range []*string{new("/points/"), nil} {
		select {
		case <-reached:
		case <-time.After(4 * patience):
			b.Fatalf("no upload has begun: %v", b.archiveStatus(groupName))
		}
		if killed != nil {
			b.must(killed.Start())
			b.linked(groupName)
		}
		killed = b.ownerOf(groupName)
		hangAt.Store(next)
		killed.Kill()
	}
	b.must(killed.Start())
	b.awaitArchive(groupName, "the first point to be archived and verified", func(r *adminv1.GetArchiveResponse) bool {
		return len(r.Points) == 1 && r.Points[0].Point == p.String() && r.Groups[0].Verified != nil && r.Archive.Collected != nil
	})
	b.wait(b.site.Targets[0], "the warning about the limit, and no other", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		var codes []string
		for _, r := range g.GetHealth().GetReasons() {
			if strings.HasPrefix(r.Code, "archive-") {
				codes = append(codes, r.Code)
			}
		}
		if !slices.Equal(codes, []string{"archive-limited"}) {
			return fmt.Errorf("%v", g.GetHealth())
		}
		return nil
	})
	if b.proxy.Traffic().Faults < 10 {
		b.Errorf("too few faults were injected: %+v", b.proxy.Traffic())
	}
	return p
}

// archiveChanges archives a second point after scattered small writes, and counts what that costs.
func (b *archiveBed) archiveChanges() redoubt.Position {
	const blocks = 800
	b.proxy.Inject(nil) // Repeated requests would count twice.
	b.linked(groupName)
	c, block := b.clients()[1], make([]byte, 4096)
	for _, i := range b.rng.Perm(int(b.disks[0].Size / 4096))[:blocks] {
		for j := range block {
			block[j] = byte(b.rng.Uint32())
		}
		b.must(c.Write(block, uint64(i)*4096, false))
	}
	p, before := b.safe(), b.proxy.Traffic().Uploaded
	var archived adminv1.ArchivedPoint
	b.must(b.site.Call(b.ctx, b.site.Targets[1], &archived, "archive", "now", groupName, "--at", p.String(), "--keep", "2d", "--wait"))
	ratio := float64(b.proxy.Traffic().Uploaded-before) / (blocks * 4096)
	if b.Logf("the second point uploaded %.3f times the changed bytes", ratio); ratio > 1.2 || ratio < 1 || archived.Point != p.String() {
		b.Errorf("point %s uploaded %.3f times the changed bytes, want 1 to 1.2 for %s", archived.Point, ratio, p)
	}
	return p
}

func (b *archiveBed) archiveHugeDisk() {
	b.linked(hugeGroup)
	b.proxy.Inject(s3test.Every(5, s3test.Transient()...))
	owner := b.ownerOf(hugeGroup)
	before := peakMemory(owner.Pid())
	b.must(b.site.Call(b.ctx, owner, nil, "archive", "now", hugeGroup, "--keep", "1d", "--wait"))
	b.Logf("the peak memory of the node was %d MiB before it archived the 16 TiB disk, and %d MiB after", before>>20, peakMemory(owner.Pid())>>20)
}

// listsAfterPruning checks that the site still shows an archived point when its own copy is gone.
func (b *archiveBed) listsAfterPruning(p redoubt.Position) {
	n := b.site.Targets[2]
	c, err := admin.Dial("unix:"+n.AdminSocket(), nil)
	b.must(err)
	defer c.Close()
	b.must(b.site.Call(b.ctx, n, nil, "retention", "set", groupName, "every=1s"))
	disk := b.clients()[2]
	_, err = b.site.Wait(b.ctx, n, 3*patience, "the point to be pruned", func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		b.must(disk.Write(make([]byte, 512), 0, false)) // The time of a group passes only with its writes.
		if _, err := c.ResolvePoint(b.ctx, &adminv1.ResolvePointRequest{Group: groupName, Point: p.String()}); !errors.Is(err, redoubt.ErrNotFound) {
			return fmt.Errorf("the point is still there: %v", err)
		}
		return nil
	})
	b.must(err)
	line, err := c.GetTimeline(b.ctx, &adminv1.GetTimelineRequest{Group: groupName})
	b.must(err)
	line, err = c.GetTimeline(b.ctx, &adminv1.GetTimelineRequest{Group: groupName, From: line.EarliestArchived})
	b.must(err)
	if !slices.ContainsFunc(line.Events, func(e *adminv1.TimelineEvent) bool {
		return e.Kind == "archived" && e.Point == p.String() && time.Until(e.Until.AsTime()) > 399*24*time.Hour
	}) {
		b.Errorf("the timeline lacks the archived point %s: %v", p, line.Events)
	}
	for _, command := range [][]string{{"points", groupName}, {"archive", "status", groupName}, {"events", "--kind", "archive"}} {
		out, err := b.site.Run(b.ctx, append([]string{"--socket", n.AdminSocket()}, command...)...)
		if b.must(err); !regexp.MustCompile(`\b` + p.String() + `[ ;].*\d{4}-`).MatchString(out) {
			b.Errorf("redoubt %v does not show the archived point %s:\n%s", command, p, out)
		}
	}
}

func (b *archiveBed) holdsNoPlainText() {
	var total int
	for _, v := range b.server.Versions(b.T, archiveBucket) {
		content := b.server.Content(b.T, archiveBucket, v)
		total += len(content)
		for _, plain := range [][]byte{[]byte(archiveMarker), []byte(archiveLetter), []byte(archiveDomain), b.incompressible} {
			if bytes.Contains(content, plain) || strings.Contains(v.Key, archiveMarker) {
				b.Errorf("%s has %.32q in clear", v.Key, plain)
			}
		}
	}
	if total < 16<<20 {
		b.Errorf("only %d bytes were searched", total)
	}
}

func (b *archiveBed) refusesAnotherKey() {
	other, err := secret.NewIdentity()
	b.must(err)
	_, err = b.site.Run(b.ctx, slices.Concat([]string{"archive", "points", "--key", b.file("other.key", other.Text())}, b.bucketFlags(archiveBucket+"/site"))...)
	if err == nil || !strings.Contains(err.Error(), "does not open it") {
		b.Errorf("with another site's key: %v", err)
	}
}

// serves reads the point over NBD, with the oracle's client and with nbdcopy.
func (b *archiveBed) serves(p redoubt.Position) {
	socket, began, before := filepath.Join(b.dir, "nbd.sock"), time.Now(), b.proxy.Traffic().Downloaded
	cmd := b.bucketCommand("serve", groupName, "--at", p.String(), "--listen", "unix:"+socket)
	cmd.Stderr = os.Stderr
	b.must(cmd.Start())
	defer func() {
		b.must(cmd.Process.Signal(os.Interrupt))
		_ = cmd.Wait() // it was interrupted
	}()
	var c *oracle.Client
	b.until(func() bool {
		var err error
		c, err = oracle.Dial(b.ctx, socket, "a")
		return err == nil
	})
	_, err := c.ReadAt(make([]byte, 4096), 0)
	b.must(errors.Join(err, c.Close()))
	downloaded := b.proxy.Traffic().Downloaded - before
	if b.Logf("the first read came %s after the command's start, and after %d KiB of downloads", time.Since(began).Round(time.Millisecond), downloaded>>10); downloaded > 4<<20 {
		b.Error("the first read waited for much of the disk")
	}
	b.proxy.Inject(s3test.Every(7, s3test.Transient()...))
	b.must(b.state.Seek(p))
	for _, d := range b.disks {
		copied := filepath.Join(b.dir, "copied-"+d.Name)
		b.tool("nbdcopy", "nbd+unix:///"+d.Name+"?socket="+socket, copied)
		b.must(b.state.Judge(d.ID, copied))
	}
	b.Logf("the peak memory of archive serve was %d MiB", peakMemory(cmd.Process.Pid)>>20)
}

func (b *archiveBed) restores(p redoubt.Position) {
	dir := filepath.Join(b.dir, fmt.Sprint("restored-", p.LSN))
	b.fromBucket("restore", groupName, "--at", p.String(), "--to", dir, "--hash", "none")
	b.must(b.state.Seek(p))
	for _, d := range b.disks {
		b.must(b.state.Judge(d.ID, filepath.Join(dir, d.Name+".img")))
	}
	b.fileIs(filepath.Join(dir, "machine", "domain.xml"), archiveDomain)
	b.fileIs(filepath.Join(dir, "machine", "nvram"), archiveNVRAM)
	b.must(site.CheckExt4(b.ctx, filepath.Join(dir, "root.img")))
}

func (b *archiveBed) restoresHugeDisk() {
	dir := filepath.Join(b.dir, "restored-huge")
	cmd := b.bucketCommand("restore", hugeGroup, "--to", dir, "--hash", "none")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	b.must(cmd.Start())
	var peak uint64
	for range uptime.NowAndEvery(b.ctx, 20*time.Millisecond) {
		now := peakMemory(cmd.Process.Pid)
		if peak = max(peak, now); now == 0 {
			break
		}
	}
	if err := cmd.Wait(); err != nil {
		b.Fatalf("%v\n%s", err, stderr.String())
	}
	b.Logf("the peak memory of the restore of the 16 TiB disk was %d MiB", peak>>20)
	expected := filepath.Join(b.dir, "huge-expected")
	b.makeHugeDisk(expected)
	b.tool("qemu-img", "compare", "-f", "raw", "-F", "raw", expected, filepath.Join(dir, "d.img"))
}

// continuesAtANewSite attaches a rebuilt site, which has a recovery key of its own, to the archive.
func (b *archiveBed) continuesAtANewSite() {
	b.proxy.Inject(nil)
	next := &archiveBed{bed: newBedOf(b.T, site.Options{Unencrypted: true}), server: b.server, proxy: b.proxy}
	n, setup := next.site.Targets[0], append([]string{"archive", "setup", "--key", b.key}, b.bucketFlags(archiveBucket+"/site")...)
	next.refusal(n, "redoubt key init", setup...)
	printed, err := next.site.Run(b.ctx, "--socket", n.AdminSocket(), "key", "init", "--no-encrypt")
	b.must(err)
	next.key = next.file("saved.key", printed)
	next.must(next.site.Call(b.ctx, n, nil, setup...))
	next.awaitArchive("", "the old site's points", func(r *adminv1.GetArchiveResponse) bool { return r.Archive.Points >= 3 })
	if out := next.fromBucket("points"); !strings.Contains(out, hugeGroup) {
		b.Errorf("the new site's key does not open the old points:\n%s", out)
	}
	next.must(next.site.Call(b.ctx, n, nil, "archive", "remove"))
}
