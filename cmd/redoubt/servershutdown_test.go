package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/server/reboot"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// webhook receives the site's alerts of all levels.
type webhook struct {
	bed      *agentBed
	mu       sync.Mutex
	received []string
}

// addWebhook sets up a channel without a hold time, so that even a short problem is sent.
func (b *agentBed) addWebhook() *webhook {
	w := &webhook{bed: b}
	l, err := b.net.Attach("pager").Listen("pager:80")
	b.must(err)
	go func() {
		_ = http.Serve(l, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			var m struct {
				Type string
				Data struct {
					Incidents []struct {
						Codes []string
						Text  string
					}
				}
			}
			_ = json.NewDecoder(r.Body).Decode(&m) // expect shows what is missing
			w.mu.Lock()
			defer w.mu.Unlock()
			w.received = append(w.received, fmt.Sprint(m))
		}))
	}()
	b.must(os.WriteFile(b.path("pager.url"), []byte("http://pager/"), 0o600))
	b.run("t1", "alert setup --level warning --hold 0s --webhook "+b.path("pager.url"))
	time.Sleep(time.Minute)
	w.expect("machine-unfit") // The site has no runner. Each further problem is another message.
	return w
}

func (w *webhook) take() (received []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	received, w.received = w.received, nil
	return received
}

// expect checks the messages since the last call. Each must contain its text.
func (w *webhook) expect(texts ...string) {
	w.bed.Helper()
	got := w.take()
	if len(got) != len(texts) {
		w.bed.Fatalf("got the messages %q, want %q", got, texts)
	}
	for i, text := range texts {
		if !strings.Contains(got[i], text) {
			w.bed.Fatalf("the message %q lacks %q", got[i], text)
		}
	}
}

// bootSlowly starts the server with a comparison that does not end while ReadDelay is set.
func (b *agentBed) bootSlowly(s reboot.State) {
	b.ReadDelay.Store(int64(5 * time.Minute))
	b.bootWith(s, redoubt.Extent{Len: s.Backlog.Disks["sda"].Size})
}

// expectReasons checks the codes in the health of the group, apart from the lack of a runner.
func (b *agentBed) expectReasons(host string, want ...string) {
	b.Helper()
	c, err := admin.Dial("unix:"+b.path(host, "run/admin.sock"), nil)
	b.must(err)
	c.UseDialer(b.net.Attach(host).Dial)
	st, err := c.GetStatus(b.Context(), &adminv1.GetStatusRequest{})
	b.must(err)
	var got []string
	for _, r := range st.Groups[0].Health.Reasons {
		if r.Code != health.MachineUnfit.Code {
			got = append(got, r.Code)
		}
	}
	if !slices.Equal(got, want) {
		b.Fatalf("%s has the reasons %v, want %v", host, st.Groups[0].Health.Reasons, want)
	}
}

func (b *agentBed) putPolicy(text string) {
	b.must(os.WriteFile(b.path("policy.yaml"), []byte(text), 0o600))
	b.run("t1", "policy put "+b.path("policy.yaml"))
}

func TestServerRebootsWithoutAnAlert(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		w := b.addWebhook()
		for range 3 {
			state := b.shutDown()
			time.Sleep(80 * time.Second) // long enough for a lag
			b.expectStatus("t1", "server srv shut down at")
			b.expectReasons("t1")
			b.bootWith(state)
			b.checkLatest()
			if out, _ := b.try("t1", "status"); strings.Contains(out, "shut") {
				b.Fatal("the notice stays after a new point")
			}
		}
		w.expect()

		b.putPolicy("{name: patching, shutdown_grace: 2m}")
		state := b.shutDown()
		time.Sleep(110 * time.Second)
		w.expect()
		time.Sleep(time.Minute)
		b.stopNode()
		b.stopNode = b.start("t1")
		time.Sleep(time.Minute)
		w.expect("nothing was lost")
		b.expectReasons("t1", "server-off")
		b.bootWith(state)
		b.checkLatest()
		b.expectReasons("t1")
		w.expect()

		b.stopAgent() // without an announcement
		time.Sleep(45 * time.Second)
		if got := strings.Join(w.take(), " "); !strings.Contains(got, "host-lost") {
			b.Fatalf("after a crash, got the messages %q", got)
		}
	})
}

func TestServerWithRunningApplicationsMayHaveLostWrites(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		b.must(reboot.Steps{RunDir: b.path("srv/run"), DataDir: b.TempDir()}.Prepare(false))
		b.stopAgent()
		b.expectStatus("t1", "its last writes are in no recovery point")
	})
}

func TestServerIsQuietUntilItsFirstPoint(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		w := b.addWebhook()
		b.bootSlowly(b.shutDown())
		time.Sleep(80 * time.Second)
		for _, host := range []string{"t1", "srv"} {
			b.expectReasons(host)
			b.expectStatus(host, "is back from its shutdown")
		}
		state := b.shutDown()
		time.Sleep(time.Minute)
		b.expectStatus("t1", "its last writes are in no recovery point")
		b.bootSlowly(state)
		time.Sleep(20 * time.Second)
		w.expect()

		b.net.Cut("srv", "t1") // as in a crash before the first point
		time.Sleep(45 * time.Second)
		if got := strings.Join(w.take(), " "); !strings.Contains(got, "host-lost") {
			b.Fatalf("got the messages %q", got)
		}
	})
}

func TestServerWithoutANewPointIsReported(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		b.putPolicy("{name: patching, shutdown_grace: 2m}")
		b.bootSlowly(b.shutDown())
		time.Sleep(90 * time.Second)
		b.expectReasons("t1")
		time.Sleep(40 * time.Second)
		b.expectStatus("t1", "replication lag")
		b.expectStatus("srv", "replication lag")
	})
}

// The crash is too short for the site to miss the server, but the disks are compared afterwards.
func TestServerLosesItsGracePeriodInACrash(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		b.bootSlowly(b.shutDown())
		b.expectReasons("t1")
		b.reboot(func() {})
		b.expectStatus("t1", "the disks are being resynchronised")
	})
}
