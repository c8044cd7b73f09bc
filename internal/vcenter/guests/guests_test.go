package guests

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const (
	biosUUID = "42010203-0405-0607-0809-0a0b0c0d0e0f"
	mac      = "00:50:56:00:00:01"
)

func guest(instance string, macs ...string) vcenter.VM {
	return vcenter.VM{Ref: vcenter.Ref{InstanceUUID: instance, BIOSUUID: biosUUID}, Name: instance, MACs: macs}
}

// claimant returns a server with the identity of the guests, and a record of one of them unless instance is empty.
func claimant(name string, state catalog.State, instance string) *member {
	m := &member{group: catalog.Group{ID: redoubt.GroupID(name), State: state}, identity: "uuid:" + biosUUID, macs: []string{mac}}
	if instance != "" {
		m.record = &Record{VM: guest(instance).Ref, Hardware: &vcenter.Hardware{}}
	}
	return m
}

func TestMatch(t *testing.T) {
	const protected, stopped = catalog.StateProtected, catalog.StateUnprotected
	one := []vcenter.VM{guest("one", mac)}
	both := []vcenter.VM{guest("one", mac), guest("two", mac)}
	for name, c := range map[string]struct {
		servers []*member
		vms     []vcenter.VM
		want    string // for each server: its VM and its problem
		listed  string // for each VM: its protection and its group
	}{
		"a new server":       {[]*member{claimant("a", protected, "")}, one, "one/", "protected/a"},
		"a physical server":  {[]*member{claimant("a", protected, "")}, nil, "none", ""},
		"stopped protection": {[]*member{claimant("a", stopped, "one")}, one, "one/", "unprotected/a"},
		"twins":              {[]*member{claimant("a", protected, "")}, both, "/ambiguous", "ambiguous/ ambiguous/"},
		"other MACs":         {[]*member{claimant("a", protected, "")}, []vcenter.VM{guest("one", "x")}, "/ambiguous", "ambiguous/"},
		"a replaced card":    {[]*member{claimant("a", protected, "one")}, []vcenter.VM{guest("one", "x")}, "one/", "protected/a"},
		"a later clone":      {[]*member{claimant("a", protected, "one")}, both, "one/ambiguous", "ambiguous/a ambiguous/"},
		"a deleted VM":       {[]*member{claimant("a", protected, "one")}, nil, "one/no_vm", ""},
		"a replaced VM":      {[]*member{claimant("a", protected, "one")}, both[1:], "one/ambiguous", "ambiguous/"},
		"two new servers":    {[]*member{claimant("a", protected, ""), claimant("b", protected, "")}, one, "/ambiguous /ambiguous", "ambiguous/"},
		"a second server":    {[]*member{claimant("a", protected, ""), claimant("b", protected, "one")}, one, "/ambiguous one/", "ambiguous/b"},
		"a new group":        {[]*member{claimant("a", stopped, "one"), claimant("b", protected, "")}, one, "/ambiguous one/", "protected/b"},
	} {
		var got, listed []string
		for i, r := range match(c.servers, c.vms) {
			switch {
			case r == nil:
				got = append(got, "none")
			case r.Problem == nil:
				got = append(got, r.VM.InstanceUUID+"/")
			default:
				got = append(got, r.VM.InstanceUUID+"/"+string(r.Problem.Cause))
			}
			if c.servers[i].hasVM() && r.VM == c.servers[i].record.VM && r.Hardware == nil {
				t.Errorf("%s: the recorded hardware is lost", name)
			}
		}
		for _, m := range classify(c.vms, c.servers) {
			listed = append(listed, m.Protection+"/"+m.Group)
		}
		if strings.Join(got, " ") != c.want || strings.Join(listed, " ") != c.listed {
			t.Errorf("%s: got %q and %q, want %q and %q", name, got, listed, c.want, c.listed)
		}
	}
}

func TestFilter(t *testing.T) {
	machines := []*adminv1.VCenterMachine{
		{Name: "a", Folder: "/Berlin/vm/Prod", Tags: []string{"dr/gold"}},
		{Name: "b", Folder: "/Berlin/vm/Prod/Web Servers", Tags: []string{"dr/silver", "sla/gold"}},
		{Name: "c", Folder: "/Berlin/vm/Production"},
		{Name: "d", Folder: "/Paris/vm/Prod", Tags: []string{"dr/silver"}},
	}
	for _, c := range []struct {
		folder, tag, want string
		err               error
	}{
		{"", "", "abcd", nil},
		{"/Berlin/vm/Prod", "", "ab", nil},
		{"berlin/prod/", "", "ab", nil},
		{"Web Servers", "", "b", nil},
		{"Paris", "", "d", nil},
		{"Berlin", "Silver", "b", nil},
		{"", "dr/gold", "a", nil},
		{"Prod", "", "", redoubt.ErrInvalid},
		{"", "gold", "", redoubt.ErrInvalid},
		{"Servers", "", "", redoubt.ErrNotFound},
	} {
		chosen, err := filter(machines, c.folder, c.tag)
		var got string
		for _, m := range chosen {
			got += m.Name
		}
		if got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

func TestAWrongPasswordIsTriedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l logins
		var attempts atomic.Int64
		connected := time.Now()
		burst := func(want int64) {
			t.Helper()
			var all sync.WaitGroup
			for range 50 {
				all.Go(func() {
					err := l.try(t.Context(), connected, func() error {
						attempts.Add(1)
						time.Sleep(time.Second)
						return vcenter.ErrLogin
					})
					if !errors.Is(err, vcenter.ErrLogin) {
						t.Error(err)
					}
				})
			}
			if all.Wait(); attempts.Load() != want {
				t.Fatalf("%d attempts, want %d", attempts.Load(), want)
			}
		}
		burst(1)
		time.Sleep(14 * time.Minute)
		burst(1)
		time.Sleep(time.Minute)
		burst(2)
		connected = time.Now()
		burst(3)
	})
}

func TestASlowOperationDoesNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l logins
		began, end := time.Now(), make(chan error)
		defer close(end)
		go func() { _ = l.try(t.Context(), began, func() error { return <-end }) }()
		synctest.Wait()
		if err := l.try(t.Context(), began, func() error { return nil }); err != nil || time.Since(began) > firstLoginWait {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
