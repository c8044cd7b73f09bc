package hostcluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// These tests cover the orders of events that real hosts cannot be made to produce on demand.
// systest's TestCaptureFollowsTheVM uses libvirt.

var web = Captured{Group: "web", GroupUUID: "u", VM: uuid.New()}

// localCluster is a catalog without Raft.
type localCluster struct{ *catalog.Local }

func (localCluster) Barrier(context.Context) error { return nil }

func (c localCluster) Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error {
	docs, err := decide(c.Catalog())
	if err == nil && len(docs) > 0 {
		_, err = c.Propose(ctx, catalog.PutDocuments{Documents: docs})
	}
	return err
}

// host has at most one VM and one group.
type host struct {
	Member
	vm       *libvirt.Domain
	runs     int32
	groups   []Captured
	diskFull bool
	errs     error
}

func (h *host) start(images ...string) {
	file := func(path string) *libvirtxml.DomainDiskSource {
		return &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: path}}
	}
	disk := libvirtxml.DomainDisk{Source: file(images[0])}
	if len(images) > 1 {
		disk.BackingStore = &libvirtxml.DomainDiskBackingStore{Source: file(images[1])}
	}
	h.runs++
	h.vm = &libvirt.Domain{Name: "web", State: libvirt.Running, Run: h.runs,
		Live: &libvirtxml.Domain{Devices: &libvirtxml.DomainDeviceList{Disks: []libvirtxml.DomainDisk{disk}}}}
}

func (h *host) stop() { h.vm.State, h.vm.Run = libvirt.Off, -1 }

func (h *host) Runs(context.Context) (map[uuid.UUID]int32, error) {
	if h.vm == nil {
		return nil, nil
	}
	return map[uuid.UUID]int32{web.VM: h.vm.Run}, nil
}

func (h *host) Find(context.Context, uuid.UUID) (*libvirt.Domain, error) { return h.vm, nil }
func (h *host) Destroy(context.Context, string) error                    { h.stop(); return nil }
func (h *host) DropSave(context.Context, string) error                   { h.vm.Saved = false; return nil }
func (h *host) Captured() []Captured                                     { return h.groups }

func (h *host) Continue(_ context.Context, e Entry) error {
	if h.diskFull {
		return errors.New("no space")
	}
	h.groups = []Captured{e.Captured}
	return nil
}

func (h *host) GiveUp(context.Context, Entry) (bool, error) {
	h.groups = nil
	return true, nil
}

func viaJSON[Q, A any](f func(context.Context, string, Q) (A, error), host string, question, answer any) error {
	convert := func(from, to any) error {
		b, err := json.Marshal(from)
		return errors.Join(err, json.Unmarshal(b, to))
	}
	var q Q
	if err := convert(question, &q); err != nil {
		return err
	}
	a, err := f(context.Background(), host, q)
	return errors.Join(err, convert(a, answer))
}

type bed struct {
	*testing.T
	site *Site
	a, b *host
}

// inCluster runs a test in which host a captures the running VM.
func inCluster(t *testing.T, name string, test func(*bed)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := &bed{T: t, site: &Site{Cluster: localCluster{catalog.NewLocal()}, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}}
			c.propose(catalog.PutNode{Node: catalog.NodeInfo{ID: "t1", Addr: "t1:7700", Instance: "i"}})
			c.propose(catalog.CreateGroup{ID: "web", UUID: "u", Source: "a", Disks: []redoubt.Disk{{ID: 1, Name: "vda", Size: 1 << 20}}, K: 1, Now: 1})
			c.a, c.b = c.host("a"), c.host("b")
			c.a.groups = []Captured{web}
			c.a.start("/web", "/template")
			c.want("a", time.Minute, c.a, c.b)
			test(c)
		})
	})
}

func (c *bed) propose(cmd catalog.Command) {
	if _, err := c.site.Cluster.Propose(c.Context(), cmd); err != nil {
		c.Fatal(err)
	}
}

func (c *bed) host(name string) *host {
	h := &host{}
	h.Member = Member{Name: name, Hosts: []string{"a", "b"}, Groups: h, Hypervisor: h, Logger: c.site.Logger,
		Gate: func(context.Context, map[string]string) error { return nil },
		Call: func(_ context.Context, method string, question, answer any) error {
			switch method {
			case methodList:
				return viaJSON(c.site.list, name, question, answer)
			case methodReport:
				return viaJSON(c.site.report, name, question, answer)
			case methodClaim:
				return viaJSON(c.site.claim, name, question, answer)
			}
			return viaJSON(c.site.leave, name, question, answer)
		}}
	return h
}

// want lets the daemons of some hosts run for a while, and then checks who owns the group.
func (c *bed) want(owner string, d time.Duration, up ...*host) {
	c.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(pollEvery) {
		for _, h := range up {
			h.errs = errors.Join(h.round(c.Context())...)
		}
	}
	if g, _ := c.site.Cluster.Catalog().Group("web"); g.Source != owner {
		c.Fatalf("the owner is %s, want %s; a: %v; b: %v", g.Source, owner, c.a.errs, c.b.errs)
	}
}

func (c *bed) wantError(h *host, text string) {
	c.Helper()
	if h.errs == nil || !strings.Contains(h.errs.Error(), text) {
		c.Fatalf("%s reports %v, want %q", h.Name, h.errs, text)
	}
}

const promptly = 3 * pollEvery

func TestGroupFollows(t *testing.T) {
	inCluster(t, "a migration, but not before its end", func(c *bed) {
		c.b.start("/overlay", "/web")
		c.b.vm.Migrating = true
		c.want("a", time.Minute, c.b, c.a)
		c.b.vm.Migrating, c.a.vm.Migrating = false, true
		c.want("a", promptly, c.b, c.a)
		c.a.vm = nil
		c.want("b", promptly, c.b, c.a)
		if former, _ := FormerHosts(c.site.Cluster.Catalog(), "web"); len(c.a.groups) != 0 || len(c.b.groups) != 1 || len(former) != 0 {
			c.Fatalf("groups: %v on a, %v on b; former hosts: %v", c.a.groups, c.b.groups, former)
		}
	})
	inCluster(t, "a migration, with the last cut once the site has it", func(c *bed) {
		c.b.start("/web")
		c.a.vm, c.a.groups[0].CaptureProgress, c.a.groups[0].Sending = nil, json.RawMessage(`"cut"`), true
		c.want("a", promptly, c.b, c.a)
		c.a.groups[0].Sending = false
		c.want("b", promptly, c.b, c.a)
		if got := string(c.b.groups[0].CaptureProgress); got != `"cut"` {
			c.Fatalf("b continues from %s", got)
		}
	})
	inCluster(t, "a Proxmox VM to a new node, and to other volumes", func(c *bed) {
		nodes := []string{"a"}
		c.a.FindHosts = func() ([]string, error) { return nodes, nil }
		c.a.vm.Kind = vm.Proxmox
		c.want("a", promptly, c.a, c.b)
		c.b.start("/renamed")
		c.a.vm, c.b.vm.Kind = nil, vm.Proxmox
		c.want("a", time.Minute, c.a, c.b)
		nodes = []string{"a", "b"}
		c.want("b", promptly, c.a, c.b)
	})
	inCluster(t, "a crash", func(c *bed) {
		c.b.start("/web")
		c.want("a", claimTimeout, c.b)
		c.want("b", promptly, c.b)
		c.a.start("/web") // by autostart
		c.want("b", time.Minute, c.a, c.b)
		c.wantError(c.a, "clone")
	})
	inCluster(t, "a definition that is moved while the VM is off", func(c *bed) {
		c.a.stop()
		c.b.start("/web")
		c.b.stop()
		c.want("a", time.Minute, c.a, c.b)
		c.a.vm = nil
		c.want("b", promptly, c.a, c.b)
	})
	inCluster(t, "there and back, although neither host could create it at first", func(c *bed) {
		c.a.diskFull, c.b.diskFull = true, true
		c.a.stop()
		c.b.start("/web")
		c.want("b", promptly, c.a, c.b)
		c.wantError(c.b, "no space")
		c.b.stop()
		c.a.start("/web")
		c.want("a", time.Minute, c.a, c.b)
		c.a.diskFull = false
		if c.want("a", promptly, c.a, c.b); len(c.a.groups) != 1 {
			c.Fatal("a has not created the group")
		}
	})
	inCluster(t, "once it is resumed", func(c *bed) {
		c.propose(catalog.Operate{Group: "web", Epoch: 1, Op: catalog.OpPause, Now: 2})
		c.a.stop()
		c.b.start("/web")
		c.want("a", time.Minute, c.a, c.b)
		c.wantError(c.b, "Paused")
		c.propose(catalog.Operate{Group: "web", Epoch: 1, Op: catalog.OpResume, Now: 3})
		c.want("b", promptly, c.a, c.b)
	})
}

func TestGroupDoesNotFollow(t *testing.T) {
	inCluster(t, "a clone from the same template", func(c *bed) {
		c.a.stop()
		c.b.start("/clone", "/template")
		c.want("a", time.Minute, c.a, c.b)
		c.wantError(c.b, "other disks")
	})
	inCluster(t, "a copy under the same path, even when the original stops", func(c *bed) {
		c.b.start("/web")
		c.want("a", promptly, c.a, c.b)
		c.want("a", time.Minute, c.b)
		c.a.stop()
		c.want("a", time.Minute, c.a, c.b)
		c.wantError(c.b, "at the same time")
	})
	inCluster(t, "an old definition that has only some of the disks", func(c *bed) {
		c.b.start("/added")
		c.b.stop()
		c.a.vm.Live.Devices.Disks = append(c.a.vm.Live.Devices.Disks, c.b.vm.Live.Devices.Disks...)
		c.want("a", promptly, c.a, c.b)
		c.a.vm = nil
		c.want("a", time.Minute, c.a, c.b)
	})
	inCluster(t, "to a host that the owner does not list", func(c *bed) {
		c.a.stop()
		c.want("a", promptly, c.a)
		l, err := c.site.list(c.Context(), "x", "")
		if err != nil || len(l.Entries) > 0 {
			c.Errorf("x is shown %v, %v", l.Entries, err)
		}
		_, claimed := c.site.claim(c.Context(), "x", claim{Group: "web", Epoch: 1, Presence: Running, Run: 1, Overdue: true})
		_, reported := c.site.report(c.Context(), "x", Report{Captured: web, Hosts: []string{"x"}})
		if !errors.Is(claimed, redoubt.ErrDenied) || !errors.Is(reported, redoubt.ErrDenied) {
			c.Errorf("claim: %v; report: %v", claimed, reported)
		}
	})
	inCluster(t, "to a host that does not list the owner", func(c *bed) {
		c.a.stop()
		c.b.Hosts = []string{"b"}
		c.b.start("/web")
		c.want("a", time.Minute, c.a, c.b)
	})
}

func TestFenceIsLiftedOnlyForAVMAtHome(t *testing.T) {
	own := Entry{Report: Report{Captured: web}, Owner: "a"}
	failing, failed, ended := own, own, own
	failing.FailingOver, failed.FailedOver, ended.FailedOver, ended.Unprotected = true, true, true, true
	for name, c := range map[string]struct {
		entries []Entry
		run     int32
		want    string
	}{
		"at home":                  {[]Entry{own}, -1, "[true]"},
		"on another host":          {[]Entry{own}, 0, "[]"},
		"failing over":             {[]Entry{failing}, 1, "[false]"},
		"failed over":              {[]Entry{failed}, 0, "[false]"},
		"no longer protected":      {[]Entry{ended}, -1, "[true]"},
		"failed over in one group": {[]Entry{failed, ended}, -1, "[false]"},
	} {
		var got []bool
		m := &Member{Name: "a", Enforce: func(_ context.Context, _ string, atHome bool) error {
			got = append(got, atHome)
			return nil
		}}
		m.known.Store(&listing{Entries: c.entries})
		if err := m.enforce(t.Context(), map[uuid.UUID]int32{web.VM: c.run}); err != nil || fmt.Sprint(got) != c.want {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}

func TestFailoverEndsTheVMOnOtherHosts(t *testing.T) {
	for _, image := range []string{"/web", "/clone"} {
		inCluster(t, image, func(c *bed) {
			e, original := c.b.listed().Entries[0], image == "/web"
			e.FailedOver = true
			c.b.start(image)
			e.Clones = map[string]int32{"b": c.b.vm.Run} // the original may have hung while this one started
			if err := c.b.watch(c.Context(), e, c.b.vm.Run, nil, nil); (c.b.vm.State == libvirt.Off) != original {
				c.Errorf("the VM is %s: %v", c.b.vm.State, err)
			}
			c.b.stop()
			c.b.vm.Saved = true
			if err := c.b.watch(c.Context(), e, c.b.vm.Run, nil, nil); c.b.vm.Saved == original {
				c.Errorf("the VM has saved memory: %t: %v", c.b.vm.Saved, err)
			}
		})
	}
}
