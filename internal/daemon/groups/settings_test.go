package groups

import (
	"flag"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

var many = flag.Int("groups", 10, "how many groups TestAPolicyReachesRunningGroups has")

func TestAPolicyReachesRunningGroups(t *testing.T) {
	b := newBed(t)
	b.file = "{name: f, memory: 256MiB, verify: {rate: 2MiB}, disks: [{name: f, path: " + b.image("f").Path + "}]}"
	b.restart()
	clients := map[string]*oracle.Client{"f": b.dial("f", "f")}
	for i := 1; i < *many; i++ {
		name := b.create(fmt.Sprint("g", i)).Name
		clients[name] = b.dial(name, name)
	}
	b.setPolicy("memory=32MiB", "journal.max=1GiB", "journal.on_full=block", "verify.rate=2048KiB", "hooks.hold=2s", "hooks.time=1s")
	for _, g := range b.r.InForce() {
		memory, bytes, deviations := Setting{"32MiB", "gold"}, int64(32<<20), map[string]Setting{}
		if g.Name == "f" {
			deviations["memory"], memory, bytes = memory, Setting{"256MiB", FromFile}, 256<<20
		}
		st := b.served(g.Name).Status()
		if g.Settings["memory"] != memory || !maps.Equal(g.Deviations, deviations) || len(g.Unapplied) > 0 || st.Images.MemoryLimit != bytes || st.Journal.MaxBytes != 1<<30 || st.Track {
			t.Fatalf("%+v\n%+v", g, st)
		}
		b.must(clients[g.Name].Write(sevens[:512], 0, false))
	}
	if b.setPolicy(); b.served("f").Status().Journal.MaxBytes != 4<<30 {
		t.Error("the default has not come back")
	}
}

func TestWhatCannotBeAppliedTakesNoDiskAway(t *testing.T) {
	b := newBed(t)
	b.create("g", "journal.on_full=block", "journal.full_wait=0s")
	b.fill(b.dial("g", "g"), 6)
	b.says(b.set("g", "journal.max=4MiB"), "would be full")
	b.says(b.set("g", "lease=15s"), "read-only")
	bad := []string{"journal.max=4MiB", "lease=15s", "nbd.clients=vm1", "hooks.scripts=" + b.dir, "hooks.time=5m", "of.tomorrow=1"}
	b.setPolicy(append(bad, "memory=32MiB")...)
	for range 2 {
		g := b.r.InForce()[0]
		if !slices.Equal(slices.Sorted(maps.Keys(g.Unapplied)), slices.Sorted(maps.Keys(pairs(bad...)))) || g.Settings["memory"].Value != "32MiB" || g.Settings["journal.max"] != (Setting{"4GiB", FromBefore}) {
			t.Fatalf("%+v", g)
		}
		b.fill(b.dial("g", "g"), 3)
		b.restart()
	}
}

func TestAFullJournalGetsRoom(t *testing.T) {
	for _, setting := range []string{"journal.max=64MiB", "journal.on_full=track"} {
		b := newBed(t)
		b.create("g", "journal.max=4MiB", "journal.on_full=block", "journal.full_wait=0s")
		c := b.dial("g", "g")
		b.until("a full journal", func() bool { return c.Write(sevens[:1<<18], 0, false) != nil })
		b.must(b.set("g", setting))
		for range 32 {
			b.must(c.Write(sevens[:1<<18], 0, false))
		}
	}
}

func TestWritesGoOnWithoutTheLease(t *testing.T) {
	b := newBed(t)
	b.create("g", "lease=15s")
	if b.dial("g", "g").Write(sevens, 0, false) == nil {
		t.Fatal("a write before the first contact")
	}
	b.must(b.set("g", "lease=0s"))
	b.fill(b.dial("g", "g"), 1)
}

// plainPort returns where a group is served over TCP without TLS, or "".
func (b *bed) plainPort(group string) string {
	if r := b.served(group).Status().Remote; r.Addr != nil && !r.TLS {
		return r.Addr.String()
	}
	return ""
}

func TestAPortThatIsTakenAtTheStart(t *testing.T) {
	b := newBed(t)
	b.create("g", "nbd.listen=127.0.14.1:0") // an address that no other test has
	addr := b.plainPort("g")
	b.must(b.set("g", "nbd.listen="))
	b.must(b.set("g", "nbd.listen="+addr))
	b.stop()
	other, err := net.Listen("tcp", addr)
	b.must(err)
	b.restart()
	b.fill(b.dial("g", "g"), 1)
	if g := b.r.InForce()[0]; g.Unapplied["nbd.listen"].Value != addr {
		t.Errorf("%+v", g)
	}
	_, err = b.r.Create(t.Context(), Adoption{}, b.spec("second", "nbd.listen="+addr))
	b.says(err, "belongs to group g")
	b.must(other.Close())
	b.until("the port", func() bool { return b.plainPort("g") == addr })
}

func TestAFreezeOutlastsChanges(t *testing.T) {
	b := newBed(t)
	b.must(os.Mkdir(b.dir+"/hooks", 0o700))
	b.must(os.WriteFile(b.dir+"/hooks/app", []byte("#!/bin/sh\necho $1 >>"+b.dir+"/calls\n"), 0o700))
	b.create("g")
	b.must(b.set("g", "hooks.scripts="+b.dir+"/hooks", "hooks.hold=1h"))
	thaw, err := b.served("g").Freeze(t.Context(), "x")
	b.must(err)
	b.ok(b.r.Protect(t.Context(), Adoption{}, Spec{Name: "g", Disks: []Disk{b.image("more")}, Settings: pairs("hooks.hold=1s", "hooks.time=1s", "memory=16MiB")}))
	b.says(b.set("g", "hooks.scripts="), "frozen right now")
	_, _, err = b.r.Delete(t.Context(), "g", "me", true)
	b.says(err, "frozen right now")
	b.must(thaw().Err)
	if calls, _ := os.ReadFile(b.dir + "/calls"); string(calls) != "freeze\nthaw\n" {
		t.Errorf("the script was called for %q", calls)
	}
}

func TestARefusedCommandLeavesTheLease(t *testing.T) {
	b := newBed(t)
	b.create("g", "lease=15s")
	b.says(b.set("g", "lease=0s", "journal.segment=2MiB"), "cannot be changed after")
	_, err := b.r.Protect(t.Context(), Adoption{}, Spec{Name: "g", Settings: pairs("lease=0s"), Disks: []Disk{{Path: b.dir + "/typo"}}})
	b.says(err, "no such file")
	for range 2 {
		if b.dial("g", "g").Write(sevens, 0, false) == nil {
			t.Error("a write without the lease")
		}
		b.restart()
	}
}

func TestOnlyTheHostTurnsTLSOff(t *testing.T) {
	b := newBed(t)
	b.must(pki.InitCA(b.dir+"/ca", "test", time.Hour))
	b.must(pki.Issue(b.dir+"/ca", b.dir+"/tls", pki.Identity{Role: pki.RoleSource, Name: "h"}, []string{"127.0.0.1"}, time.Hour))
	var err error
	b.credentials, err = pki.Load(b.dir + "/tls")
	b.must(err)
	b.setPolicy("nbd.clients=vm1")
	b.file = "{name: f, nbd: {listen: '127.0.0.2:0'}, disks: [{name: f, path: " + b.image("f").Path + "}]}"
	b.restart()
	b.create("g", "nbd.listen=127.0.0.1:0")
	b.setPolicy()
	for range 3 {
		for _, g := range b.r.InForce() {
			if b.plainPort(g.Name) != "" || g.Settings["nbd.listen"].Value == "" || g.Settings["nbd.clients"] != (Setting{"vm1", FromBefore}) {
				t.Fatalf("group %s is for %v", g.Name, g.Settings["nbd.clients"])
			}
		}
		b.restart()
	}
	b.must(b.set("g", "nbd.clients=vm2"))
	_, err = b.r.Change(Change{Spec: Spec{Name: "g"}, Unset: []string{"nbd.clients"}})
	b.says(err, "without TLS")
	b.must(b.set("g", "nbd.clients="))
	b.file = strings.Replace(b.file, "nbd: {", "nbd: {clients: [], ", 1)
	if b.restart(); b.plainPort("f") == "" || b.plainPort("g") == "" {
		t.Errorf("TLS stays: %+v", b.r.InForce())
	}
}
