package source

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture/capturetest"
	"github.com/redoubt-dr/redoubt/internal/testkit/simulator/memnet"
	"github.com/redoubt-dr/redoubt/ship"
)

// Failover and failback of a captured group need real nodes, so the simulator tests them.

const cutEvery = 5 * time.Second

// captureBed is a host that captures a VM with two disks of 8 MiB, on the clock of a bubble.
type captureBed struct {
	*testing.T
	vm      *capturetest.Machine
	site    *cutSite
	network *memnet.Network
	cfg     Config
	group   *Group
	stop    func()
	random  *rand.ChaCha8

	cuts    []map[string]capturetest.Content // guarded by site.mu
	checked int                              // points
}

type vmTenant struct {
	noTenant
	*capturetest.Machine
}

func withCaptureBed(t *testing.T, site *cutSite, test func(*captureBed)) {
	synctest.Test(t, func(t *testing.T) {
		b := &captureBed{T: t, vm: capturetest.New(), site: site, network: memnet.New(), cfg: nbdConfig(t, ""), random: rand.NewChaCha8([32]byte{})}
		site.serve(t, b.network)
		b.vm.OnCut = func(disks map[string]capturetest.Content) {
			site.mu.Lock()
			defer site.mu.Unlock()
			b.cuts = append(b.cuts, disks)
		}
		port, g := b.network.Attach("host1"), &b.cfg.Groups[0]
		b.cfg.Targets, b.cfg.Dial, b.cfg.ListenUnix = []string{"site:1"}, port.Dial, port.Listen
		b.cfg.DialCompare = func(ctx context.Context, _ string) (net.Conn, error) { return port.Dial(ctx, "site:2") }
		b.cfg.Tenant = func(redoubt.GroupID, Premises) Tenant { return vmTenant{Machine: b.vm} }
		b.cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
		g.CaptureEvery, g.Disks = cutEvery, nil
		for _, name := range []string{"vda", "vdb"} {
			g.Disks = append(g.Disks, DiskConfig{Name: name, CapturedSize: 8 << 20})
			b.vm.Resize(name, 8<<20)
			b.write(name, 1<<20, 1<<20)
		}
		b.start()
		defer func() { b.stop() }()
		if !site.released {
			b.expectShipped(2<<20, func() {})
		}
		test(b)
	})
}

func (b *captureBed) start() {
	var host *Host
	host, b.group = openOne(b.T, b.cfg)
	b.run(host)
}

func (b *captureBed) run(host *Host) {
	ctx, cancel := context.WithCancel(b.Context())
	var running sync.WaitGroup
	running.Go(func() { host.Run(ctx) })
	b.stop = func() {
		cancel()
		running.Wait()
		b.must(host.Close())
	}
}

func (b *captureBed) capturer() *capturer { return b.group.kind.(*capturedKind).capturer }

func (b *captureBed) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *captureBed) write(disk string, off uint64, n int) {
	p := make([]byte, n)
	_, _ = b.random.Read(p)
	b.vm.Write(disk, p, off)
}

func shows(cut, point map[string]capturetest.Content) bool {
	for name, d := range point {
		if !d.Equal(cut[name]) {
			return false
		}
	}
	return true
}

// settle waits, and checks that each point is a cut and that the newest has what the VM has now.
func (b *captureBed) settle() {
	b.Helper()
	time.Sleep(6*cutEvery + time.Millisecond)
	now := map[string]capturetest.Content{}
	for _, d := range b.group.Disks() {
		now[d.Name] = b.vm.Content(d.Name)
	}
	status := b.group.Status().Capture
	b.site.mu.Lock()
	defer b.site.mu.Unlock()
	points := b.site.points
	if len(points) == b.checked || len(points[len(points)-1]) != len(now) || !shows(now, points[len(points)-1]) {
		b.Fatalf("the newest of %d points is not the VM's content: %+v", len(points), status)
	}
	for ; b.checked < len(points); b.checked++ {
		if !slices.ContainsFunc(b.cuts, func(cut map[string]capturetest.Content) bool { return shows(cut, points[b.checked]) }) {
			b.Fatalf("point %d is no cut", b.checked)
		}
	}
}

// expectShipped checks how many bytes an event makes the host send, and returns how many it reads.
func (b *captureBed) expectShipped(want int, event func()) (read uint64) {
	b.Helper()
	_, before := b.site.totals()
	read = b.vm.Stats().Read
	event()
	b.settle()
	if _, after := b.site.totals(); after-before != want {
		b.Errorf("%d bytes were sent, want %d", after-before, want)
	}
	return b.vm.Stats().Read - read
}

func TestCaptureSendsOnlyWhatChanged(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		change := func() { b.write("vda", 1<<20, 4096); b.write("vdb", 0, 4096) }
		if read := b.expectShipped(8192, change); read != 8192 {
			b.Errorf("a cut read %d bytes", read)
		}
		if read := b.expectShipped(8192, func() { b.stop(); change(); b.start() }); read != 8192 {
			b.Errorf("after a restart, %d bytes were read", read)
		}
		b.expectShipped(8192, func() { change(); b.vm.LoseBitmaps() })
		b.expectShipped(8192, func() { b.vm.Stop(); change(); b.must(b.vm.Start()) })
		b.expectShipped(0, func() { b.vm.Write("vda", make([]byte, 4<<20), 0) })
	})
}

// The previous cut's blocks may still be in memory, and must not be compared in place of the VM's.
func TestCaptureComparesRightAfterACut(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		for range 2 {
			b.vm.LoseBitmaps()
			b.write("vda", 0, 4096)
			_, err := b.group.Bookmark(b.Context(), "mark", BookmarkCrash)
			b.must(err)
			time.Sleep(time.Microsecond)
		}
		b.settle()
	})
}

func TestCaptureOfAnIdleVM(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		before := b.vm.Stats()
		b.settle()
		if age := time.Since(b.group.Status().Capture.NewestStored); age > cutEvery || b.vm.Stats() != before {
			b.Errorf("the newest point is %s old, and the VM's counters went from %+v to %+v", age, before, b.vm.Stats())
		}
		b.network.Cut("host1", "site")
		time.Sleep(20 * cutEvery)
		if st := b.group.Status(); st.Head.LSN > st.Acked+1 {
			b.Errorf("%d empty points wait for the link", st.Head.LSN-st.Acked)
		}
	})
}

func TestCaptureWithAFullJournal(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.network.Cut("host1", "site")
		before, _ := b.site.totals()
		cuts := b.vm.Stats().Cuts
		for _, n := range []int{4096, 4096, 8 << 20, 8 << 20} {
			b.write("vda", 0, n)
			b.write("vdb", 0, n)
			time.Sleep(cutEvery)
		}
		if st := b.group.Status().Capture; !errors.Is(st.Err, errWaiting) || b.capturer().cut.Load() != nil {
			b.Errorf("the full journal keeps a cut open: %+v", st)
		}
		b.network.Heal()
		b.settle()
		b.site.mu.Lock()
		defer b.site.mu.Unlock()
		if !shows(b.cuts[cuts], b.site.points[before]) || !shows(b.cuts[cuts+1], b.site.points[before+1]) {
			b.Error("cuts that waited in the journal were merged")
		}
	})
}

func TestCaptureWithCutsThatEndEarly(t *testing.T) {
	for _, faults := range []capturetest.Faults{{YieldAfter: 1}, {EndAfter: 3}} {
		withCaptureBed(t, &cutSite{}, func(b *captureBed) {
			b.vm.SetFaults(faults)
			for range 3 {
				b.write("vda", 0, 1<<20)
				b.write("vdb", 0, 4096)
				time.Sleep(cutEvery / 2)
			}
			b.settle()
		})
	}
}

func TestCaptureFollowsTheDisks(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.expectShipped(4096, func() { b.vm.Resize("vda", 9<<20); b.write("vda", 8<<20, 4096) })
		b.expectShipped(4096, func() {
			b.vm.Resize("vdc", 1<<20)
			b.write("vdc", 4096, 4096)
			b.must(b.group.AddDisks([]DiskConfig{{Name: "vdc", CapturedSize: 1 << 20}}, func() error { return nil }))
		})
		b.vm.Detach("vdb")
		cuts := b.vm.Stats().Cuts
		time.Sleep(20 * cutEvery)
		if err := b.group.Status().Capture.Err; !strings.Contains(redoubt.Hint(err), "disk remove") || b.vm.Stats().Cuts > cuts+25 {
			b.Errorf("after %d cuts without a disk, the error is: %v", b.vm.Stats().Cuts-cuts, err)
		}
		_, err := b.group.RemoveDisk(b.Context(), "vdb", nil)
		b.must(err)
		b.settle()
	})
}

func TestCaptureIsVerified(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		for want := range uint64(2) {
			b.write("vda", 0, 4096) // not captured yet, and no difference
			b.must(b.group.StartVerify())
			time.Sleep(cutEvery)
			if st := b.group.VerifyStatus(); st.Last == nil || st.Last.Differing != want {
				b.Fatalf("want %d differing blocks: %+v, %+v", want, st, st.Last)
			}
			b.vm.Corrupt("vdb", bytes.Repeat([]byte{1}, 4096), 1<<20)
		}
	})
}

func TestCaptureNeedsAnUpgradedSite(t *testing.T) {
	withCaptureBed(t, &cutSite{released: true}, func(b *captureBed) {
		time.Sleep(3 * cutEvery)
		err := b.group.Status().Sender.LastError
		if _, shipped := b.site.totals(); shipped > 0 || !strings.Contains(redoubt.Hint(err), "upgrade all nodes") {
			b.Errorf("%d bytes were sent, and the error is: %v", shipped, err)
		}
	})
}

// The system starts the hypervisor only once the daemon is ready.
func TestCapturedReplicaOpensAfterTheStart(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		role := b.group.Role()
		role.Mode = ModeReplica
		b.must(b.group.authority.saveRole(role))
		b.stop()
		b.vm.Stop()
		b.cfg.KeepTrying = true
		host, err := Open(b.cfg)
		b.must(err)
		if b.vm.Locked() {
			b.Error("the VM's disks were opened while the daemon was starting")
		}
		b.run(host)
		if synctest.Wait(); !b.vm.Locked() {
			b.Errorf("the VM's disks are not open: %v", host.Failures())
		}
	})
}

func TestPauseWaitsForTheOpenCut(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.vm.SetFaults(capturetest.Faults{Delay: 4 * cutEvery})
		b.write("vda", 0, 4096)
		time.Sleep(2 * cutEvery)
		// cutSite does not answer requests, but the pause takes effect without it.
		if _, err := b.group.Operate(b.Context(), ship.AskPause, "test", "", false); !errors.Is(err, redoubt.ErrVersion) {
			b.Fatal(err)
		}
		before := b.vm.Stats()
		time.Sleep(3 * cutEvery)
		if after := b.vm.Stats(); after != before {
			b.Fatalf("a cut was still open after the pause: %+v became %+v", before, after)
		}
	})
}

func TestCaptureRemembersItsLag(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.network.Cut("host1", "site")
		want := b.group.Status().Capture.NewestStored
		b.stop()
		time.Sleep(time.Hour)
		b.start()
		synctest.Wait()
		if got := b.group.Status().Capture.NewestStored; !got.Equal(want) {
			b.Errorf("after a restart the newest stored cut is of %s, want %s", got, want)
		}
	})
}

func TestCaptureMakesNoPointWithoutADisk(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		definition := filepath.Join(b.TempDir(), "definition")
		b.must(os.WriteFile(definition, make([]byte, 1<<20), 0o600))
		b.must(b.group.AddDisks([]DiskConfig{{Name: "definition", Path: definition}}, func() error { return nil }))
		time.Sleep(3 * cutEvery)
		b.vm.SetFaults(capturetest.Faults{YieldAfter: 1})
		b.vm.Resize("sda", 32<<20)
		b.write("sda", 0, 32<<20)
		b.must(b.group.AddDisks([]DiskConfig{{Name: "sda", CapturedSize: 32 << 20}}, func() error { return nil }))
		for _, name := range []string{"vda", "vdb"} {
			_, err := b.group.RemoveDisk(b.Context(), name, nil)
			b.must(err)
		}
		time.Sleep(60 * cutEvery)
		b.site.mu.Lock()
		defer b.site.mu.Unlock()
		for i, disks := range b.site.points {
			if len(disks) < 2 {
				b.Fatalf("point %d has none of the VM's disks", i)
			}
		}
		if newest := b.site.points[len(b.site.points)-1]; !newest["sda"].Equal(b.vm.Content("sda")) {
			b.Error("the newest point lacks the new disk")
		}
	})
}

func TestCaptureComparesADiskThatHasShrunk(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.vm.Corrupt("vda", make([]byte, 1<<20), 1<<20) // no bitmap records what a shrink discards
		b.vm.Resize("vda", 1<<20)
		time.Sleep(2 * cutEvery)
		b.vm.Resize("vda", 8<<20)
		b.settle()
	})
}

// A recovery plan may stop more VMs of one host than the secondary site compares at a time.
func TestLastCutWaitsForOtherComparisons(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		for range 4 {
			client, err := b.group.contact.dialCompare(b.Context())
			b.must(err)
			time.AfterFunc(20*time.Second, func() { client.Close() })
		}
		b.vm.LoseBitmaps()
		if err := b.capturer().cutUntilPoint(b.Context(), neverGiveUp); err != nil {
			b.Error(err)
		}
		b.settle()
	})
}

func TestSlowVerificationYields(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		b.stop()
		b.cfg.Groups[0].CompareRate = 1 << 20
		b.write("vda", 0, 8<<20)
		b.start()
		b.settle()
		b.vm.SetFaults(capturetest.Faults{YieldAfter: 1})
		before := b.vm.Stats().Cuts
		b.must(b.group.StartVerify())
		time.Sleep(time.Minute)
		if cuts, st := b.vm.Stats().Cuts-before, b.group.VerifyStatus(); cuts < 4 || st.Running {
			b.Errorf("nine seconds of reading have taken %d cuts: %+v", cuts, st)
		}
	})
}
