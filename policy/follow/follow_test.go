package follow

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/policy"
)

func edition(version uint64) *policy.Edition {
	return &policy.Edition{Used: true, Set: policy.Set{Policies: []policy.Policy{{Name: "p", Version: version}}}}
}

// host is a Follower whose network answers with an edition, or refuses if there is none.
type host struct {
	*Follower
	site           atomic.Pointer[policy.Edition]
	calls, applied atomic.Uint64
}

func newHost(fsys vfs.FS) *host {
	h := &host{}
	h.Follower = Open(Options{FS: fsys, Dir: "/", Logger: slog.New(slog.DiscardHandler),
		Apply:  func(s policy.Set) { h.applied.Store(version(s, true)) },
		Groups: func() map[string]policy.Group { return nil },
		Call: func(_ context.Context, _ string, _, answer any) error {
			h.calls.Add(1)
			e := h.site.Load()
			if e == nil {
				return redoubt.ErrDenied
			}
			if a, ok := answer.(*policy.Answer); ok {
				*a = policy.Answer{Edition: e, Digest: policy.Digest(*e)}
			}
			return nil
		}})
	return h
}

func version(s policy.Set, heard bool) uint64 {
	if !heard || len(s.Policies) == 0 {
		return 0
	}
	return s.Policies[0].Version
}

func TestPoliciesOutliveAPowerCut(t *testing.T) {
	disk, rng := vfs.NewMem(), seeded.Rand(t)
	h := newHost(disk)
	for _, step := range []struct {
		what          string
		site          *policy.Edition
		room          int64
		applied, kept uint64
	}{
		{"the first", edition(1), 1 << 20, 1, 1},
		{"a full disk", edition(2), 1, 2, 1},
		{"room again", edition(2), 1 << 20, 2, 2},
		{"a site that has never had one", &policy.Edition{}, 1 << 20, 2, 2},
		{"deleted", &policy.Edition{Used: true}, 1 << 20, 0, 0},
	} {
		h.site.Store(step.site)
		disk.Limit(step.room)
		err := h.Fetch(t.Context())
		if kept := version(newHost(disk.Clone(rng)).Set()); err != nil || h.applied.Load() != step.applied || kept != step.kept {
			t.Fatalf("%s: applied %d, kept %d: %v", step.what, h.applied.Load(), kept, err)
		}
	}
}

func TestBacksOffUntilAGroupHasContact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(vfs.NewMem())
		go h.Run(t.Context())
		time.Sleep(time.Hour)
		if n := h.calls.Load(); n < 5 || n > 12 {
			t.Errorf("%d calls in an hour", n)
		}
		h.site.Store(edition(1))
		begin := time.Now()
		if h.Contact(t.Context()); h.applied.Load() != 1 || time.Since(begin) != 0 {
			t.Errorf("the group goes on after %s with version %d", time.Since(begin), h.applied.Load())
		}
	})
}

func FuzzPolicyFile(f *testing.F) {
	f.Add([]byte(`{"host":{"a":"b"},"policies":[{"name":"p","values":{"journal.max":"1GiB"}}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		fsys := vfs.NewMem()
		if fileFormat.Write(fsys, "/"+fileName, json.RawMessage(b)) != nil {
			return
		}
		e, err := Load(fsys, "/")
		if err != nil {
			return
		}
		e.Explain("h", "g", policy.Group{})
		saved := save(fsys, "/", e)
		if again, err := Load(fsys, "/"); saved != nil || err != nil || policy.Digest(again) != policy.Digest(e) {
			t.Fatalf("%+v is read back as %+v: %v", e, again, errors.Join(saved, err))
		}
	})
}
