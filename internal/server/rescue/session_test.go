package rescue_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/daemon"
	"github.com/redoubt-dr/redoubt/internal/disk/nbdclient"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/rescue"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/source"
)

const mib = 1 << 20

// computer has files as its disks.
type computer struct {
	dir      string
	hardware server.Hardware
	disks    []server.Disk
}

func (c *computer) Disks() ([]server.Disk, error)      { return c.disks, nil }
func (c *computer) Hardware() (server.Hardware, error) { return c.hardware, nil }
func (c *computer) Path(p string) string               { return filepath.Join(c.dir, filepath.Base(p)) }
func (c *computer) read(device string) []byte          { return must(os.ReadFile(c.Path(device))) }
func (c *computer) write(device string, data []byte) {
	check(os.WriteFile(c.Path(device), data, 0o600))
}

// newComputer names the disks sda, sdb and so on.
func (s *site) newComputer(id string, disks ...[]byte) *computer {
	c := &computer{dir: s.TempDir(), hardware: server.Hardware{ID: id, CPUs: 1, Memory: 1 << 30}}
	for i, data := range disks {
		name := "sd" + string(rune('a'+i))
		c.disks = append(c.disks, server.Disk{Name: name, Device: name, Size: uint64(len(data)), Sector: 512, Serial: id + "-" + name})
		c.write(name, data)
	}
	return c
}

func random(n int) []byte {
	b := make([]byte, n)
	must(rand.Read(b))
	return b
}

// system is a running rescue system and its terminal.
type system struct {
	io.Reader
	site     *site
	keyboard io.Writer
	powerOff func()

	mu     sync.Mutex
	unread string
}

func (y *system) Write(p []byte) (int, error) {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.unread += string(p)
	y.site.Logf("console: %s", p)
	return len(p), nil
}

func (y *system) expect(text string) {
	y.site.Helper()
	y.site.until(text, func() bool {
		y.mu.Lock()
		defer y.mu.Unlock()
		_, rest, found := strings.Cut(y.unread, text)
		if found {
			y.unread = rest
		}
		return found
	})
}

func (y *system) answer(question, line string) {
	y.site.Helper()
	y.expect(question)
	must(io.WriteString(y.keyboard, line+"\n"))
}

func (s *site) runRescue(ctx context.Context, cfg *config.Config, log *slog.Logger,
	tenant func(redoubt.GroupID, source.Premises) source.Tenant, work func(context.Context, rescue.Daemon) error) error {
	metered := func(id redoubt.GroupID, g source.Premises) source.Tenant {
		return meteredTenant{tenant(id, g).(rescueTenant), &s.disks}
	}
	return daemon.RunRescue(ctx, cfg, log, metered, func(ctx context.Context, d rescue.Daemon) error {
		s.rescue.Store(&d)
		return work(ctx, d)
	})
}

func (s *site) boot(c *computer, o rescue.Options) *system {
	r, w := io.Pipe()
	y := &system{Reader: r, site: s, keyboard: w}
	session := rescue.Session{Options: o, Computer: c, Console: rescue.NewConsole(y), RunDaemon: s.runRescue, Log: s.log("rescue"), Dir: s.TempDir(), Listen: address(),
		Connect: func(context.Context, rescue.Network, []string) error { return nil }}
	y.powerOff = s.background(func(ctx context.Context) {
		defer w.Close()
		if _, err := session.Run(ctx); err != nil && ctx.Err() == nil {
			s.Error(err)
		}
	})
	return y
}

// accepting returns the context of an operator who means to cut off clients and to overwrite lost writes.
func accepting(t interface{ Context() context.Context }) context.Context {
	return admin.Accepting(t.Context(), admin.AcceptAll)
}

// failOver returns the production disk sda.
func (s *site) failOver() *nbdclient.Client {
	r := must(s.node.UnplannedFailover(accepting(s), &adminv1.UnplannedFailoverRequest{Group: group, NoMachine: true}))
	return s.dial(r.Export.Disks[0])
}

func (s *site) dial(d *adminv1.Disk) *nbdclient.Client {
	c := must(nbdclient.Dial(s.Context(), nbdclient.Options{Socket: d.Socket, Export: d.Export}))
	s.Cleanup(func() { c.Close() })
	return c
}

func (s *site) commit() {
	must(s.node.CommitFailover(s.Context(), &adminv1.CommitFailoverRequest{Group: group}))
}

func (s *site) reverse(y *system) {
	y.expect("Ready.")
	must(s.node.ReverseReplicate(accepting(s), &adminv1.ReverseReplicateRequest{Group: group}))
	y.expect("Waiting for the failback")
	s.until("the proof", func() bool { return s.group().GetReverse().GetInSync() })
}

// description returns what the site knows of the server.
func (s *site) description() *server.Description {
	return must(server.AskSite(s.Context(), s.rescue.Load().Call, group)).Description
}

func TestDisksAreReadOnce(t *testing.T) {
	t.Parallel()
	for _, size := range []int{32 * mib, 128 * mib} {
		t.Run(fmt.Sprint(size/mib, "MiB"), func(t *testing.T) {
			s := newSite(t)
			want := random(size)
			c := s.newComputer("old", want)
			s.protect(c)
			production := s.failOver()
			s.commit()
			write := func(off int) {
				copy(want[off:], random(mib/2))
				check(production.WriteAt(want[off:][:mib/2], uint64(off)))
			}
			write(3 * mib)
			write(size - mib)
			y := s.boot(c, rescue.Options{Token: s.token("rescue"), Yes: true})
			s.reverse(y)
			write(9 * mib)
			must(s.node.Failback(accepting(t), &adminv1.FailbackRequest{Group: group}))
			y.expect("Restarting from the server's disks")
			if !bytes.Equal(c.read("sda"), want) || s.descriptionAfterRescue().Proven.IsZero() {
				t.Error("the disk differs from production, or has no proof")
			}
			// The first two writes are read back, each at most twice and with the rest of its MiB.
			extra := int(s.disks.read.Load()) - size
			if t.Logf("read the disk and %d KiB", extra>>10); extra < mib || extra > 7*mib {
				t.Error("want the disk and what was written to it")
			}
		})
	}
}

func TestUnprovenFailback(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c := s.newComputer("old", random(mib))
	s.protect(c)
	s.failOver()
	s.commit()
	y := s.boot(c, rescue.Options{Token: s.token("rescue"), Yes: true})
	s.reverse(y)
	must(s.node.Failback(accepting(t), &adminv1.FailbackRequest{Group: group, Unproven: true}))
	y.expect("Restarting from the server's disks")
	if at := s.descriptionAfterRescue().Proven; !at.IsZero() {
		t.Errorf("the disks count as proven at %v", at)
	}
}

// descriptionAfterRescue asks with the server's own key.
func (s *site) descriptionAfterRescue() *server.Description {
	d, stop := s.asServer(nil)
	defer stop()
	return must(server.AskSite(s.Context(), d.Call, group)).Description
}

func TestOldHardware(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	want := random(16*mib + 512)
	old := s.newComputer("old", want)
	s.protect(old)
	old.write("sda", append(random(mib/4), want[mib/4:]...)) // the failover loses these writes

	production := s.failOver()
	token := s.token("rescue")
	y := s.boot(old, rescue.Options{})
	y.answer("Enter a token", token[:40])
	y.expect("incomplete")
	parts := strings.Split(token, "/")
	y.answer("Enter the token again", strings.Replace(token, parts[3], strings.Repeat("0", 32), 1))
	y.expect("The token is mistyped")
	y.answer("only the part", parts[3])
	y.answer("press Enter for dhcp", "")
	y.expect("has no committed failover")
	s.commit()
	copy(want[8*mib:], random(mib/4))
	check(production.WriteAt(want[8*mib:][:mib/4], 8*mib))
	y.expect("the server's own disk")
	y.answer(`Type "overwrite"`, "")
	y.answer(`Type "overwrite"`, "overwrite")
	s.reverse(y)
	if status := must(s.node.GetStatus(t.Context(), &adminv1.GetStatusRequest{})).String(); strings.Contains(status, "the certificate of") {
		t.Errorf("the rescue system's certificate raises an alert: %s", status)
	}

	if at := s.description().Proven; !at.IsZero() {
		t.Errorf("the disks count as proven at %v before the failback", at)
	}

	s.disks.loseWrite.Store(true) // The failback's proof must find this.
	want[5*mib]++
	check(production.WriteAt(want[5*mib:][:4096], 5*mib))
	s.until("the lost write", func() bool { return !s.disks.loseWrite.Load() })
	clear(want[12*mib : 13*mib])
	check(production.Zero(redoubt.Extent{Off: 12 * mib, Len: mib}, true))
	r := must(s.node.Failback(accepting(t), &adminv1.FailbackRequest{Group: group}))
	y.expect("Restarting from the server's disks")
	if !bytes.Equal(old.read("sda"), want) {
		t.Error("the disk differs from production")
	}
	if !strings.Contains(strings.Join(r.Warnings, "\n"), "now restarting") {
		t.Errorf("warnings: %q", r.Warnings)
	}
	if t.Logf("sent %d bytes", s.sent.Load()); s.sent.Load() < mib/2 || s.sent.Load() > 2*mib {
		t.Error("half a MiB differed")
	}
	if at := s.group().GetCommitted(); at.GetLsn() != r.Position.Lsn {
		t.Errorf("the rescue system has added to the history: %v after %v", at, r.Position)
	}

	if h := s.group().GetHealth().String(); !strings.Contains(h, "after a last recovery point") {
		t.Errorf("the site does not expect the server's restart: %s", h)
	}

	if at := s.descriptionAfterRescue().Proven; at.LSN != redoubt.LSN(r.Position.Lsn) || at.Epoch != redoubt.Epoch(r.Position.Epoch) {
		t.Errorf("the disks are proven at %v, want %v", at, r.Position)
	}

	// The image does nothing if it is started again, even with a new token.
	y = s.boot(old, rescue.Options{Token: token, Yes: true})
	y.expect("used up")
	y.answer("Enter a token", s.token("rescue"))
	y.answer("press Enter for dhcp", "")
	y.expect("has no committed failover")
}

func TestNewHardware(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	first, second, foreign := random(2*mib), random(mib), random(2*mib)
	s.protect(s.newComputer("old", first, second))
	production := s.failOver()
	s.commit()

	c := s.newComputer("new", foreign, make([]byte, mib), make([]byte, 3*mib))
	y := s.boot(c, rescue.Options{Token: s.token("rescue"), Yes: true})
	s.reverse(y)
	y.powerOff()
	copy(first, random(4096))
	check(production.WriteAt(first[:4096], 0))
	y = s.boot(c, rescue.Options{Token: s.token("rescue"), Yes: true})
	s.reverse(y)
	must(s.node.Failback(accepting(t), &adminv1.FailbackRequest{Group: group, NoMachine: true}))
	y.expect("Turning the computer off")
	for device, want := range map[string][]byte{"sda": foreign, "sdb": second, "sdc": append(first, make([]byte, mib)...)} {
		if !bytes.Equal(c.read(device), want) {
			t.Errorf("%s has the wrong content", device)
		}
	}

	d, _ := s.asServer(nil)
	status := must(server.AskSite(t.Context(), d.Call, group))
	record := server.Record{Hardware: "old"}
	if record.RoleOf("new", &status) != server.Original || record.RoleOf("old", &status) != server.Replaced || status.Description.Disks[0].Serial != "new-sdc" {
		t.Errorf("the site knows the server as %+v", status.Description)
	}
}
