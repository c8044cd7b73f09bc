package archive

import (
	"context"
	"encoding/hex"
	"errors"
	"hash/maphash"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// An objectState says whether the bucket still has an object. Greater values are worse.
type objectState int

const (
	objectIntact objectState = iota
	objectCopied             // it can be read, but only from another version, which may have no lock
	objectLost
)

// An audit compares the pack tables of one group with a listing of the bucket. It downloads only
// those packs that are listed with an unexpected ETag.
type audit struct {
	a        *Archive
	group    redoubt.GroupID
	seed     maphash.Seed
	prefixes map[string]bool        // that were listed
	listing  map[uint64]bool        // results of hash
	pages    map[object]objectState // the worst state of each page and its packs
	unusable map[uint32]bool        // the numbers of the packs that are not intact
	versions map[string][]listed    // by name; listed only after a mismatch, because it takes more memory
}

func (a *Archive) newAudit(group redoubt.GroupID) *audit {
	return &audit{a, group, maphash.MakeSeed(), map[string]bool{}, map[uint64]bool{}, map[object]objectState{}, map[uint32]bool{}, nil}
}

// Incomplete returns the IDs of those of a group's points whose pack tables name a missing or altered object.
func (a *Archive) Incomplete(ctx context.Context, group redoubt.GroupID, points []Point) (map[string]bool, error) {
	u, ids := a.newAudit(group), map[string]bool{}
	for _, p := range points {
		if state, err := u.table(ctx, a.newStore(p.manifest.Pages, 0)); err != nil {
			return nil, err
		} else if state == objectLost {
			ids[p.ID] = true
		}
	}
	return ids, nil
}

// table returns the worst state of a table's pages and packs.
func (u *audit) table(ctx context.Context, s *store) (worst objectState, err error) {
	for _, p := range s.pages {
		if _, done := u.pages[p.object]; !done {
			if u.pages[p.object], err = u.page(ctx, s, p); err != nil && !errors.Is(err, errDamaged) {
				return objectLost, err
			}
		}
		worst = max(worst, u.pages[p.object])
	}
	return worst, nil
}

func (u *audit) page(ctx context.Context, s *store, p page) (objectState, error) {
	packs, err := s.packs(ctx, p)
	if err != nil {
		return objectLost, err
	}
	worst, err := u.pack(ctx, pack{object: p.object, Size: uint32(p.Size)})
	for i := 0; i < len(packs) && err == nil; i++ {
		var state objectState
		if state, err = u.pack(ctx, packs[i]); state != objectIntact {
			u.unusable[packs[i].Number], worst = true, max(worst, state)
		}
	}
	return worst, err
}

func (u *audit) hash(name, version, etag string, size int64) uint64 {
	return maphash.Comparable(u.seed, [...]string{name, version, etag}) + uint64(size)
}

func (u *audit) pack(ctx context.Context, p pack) (objectState, error) {
	prefix := u.a.groupPackPrefix(u.group)
	if !strings.HasPrefix(p.Name, prefix) { // Older versions wrote random names, and recorded no ETag.
		prefix = u.a.packPrefix()
	}
	if !u.prefixes[prefix] {
		err := u.a.bucket.list(ctx, prefix, func(v listed) error {
			for _, etag := range []string{v.ETag, ""} {
				u.listing[u.hash(v.Name, v.Version, etag, v.size)], u.listing[u.hash(v.Name, "", etag, v.size)] = true, true
			}
			return nil
		})
		if u.prefixes[prefix] = true; err != nil {
			return objectLost, err
		}
	}
	switch {
	case u.listing[u.hash(p.Name, p.Version, p.ETag, int64(p.Size))]:
		return objectIntact, nil
	case u.listing[u.hash(p.Name, "", p.ETag, int64(p.Size))]:
		return objectCopied, nil
	}
	return u.comparePack(ctx, p)
}

// comparePack decides by the content, because an ETag can also change when a server encrypts or moves an object.
func (u *audit) comparePack(ctx context.Context, p pack) (objectState, error) {
	a, state := u.a, objectLost
	if u.versions == nil {
		u.versions = map[string][]listed{}
		if err := a.bucket.list(ctx, a.packPrefix(), func(v listed) error { u.versions[v.Name] = append(u.versions[v.Name], v); return nil }); err != nil {
			return state, err
		}
	}
	for _, v := range u.versions[p.Name] {
		if v.size != int64(p.Size) {
			continue
		}
		equal, err := a.compared.Load(v.object, func() (bool, int64, error) {
			data, err := a.bucket.get(ctx, v.object, 0, v.size)
			return err == nil && (p.Sum == "" || p.Sum == a.packSum(data)), 300, err
		})
		if equal && v.Version == p.Version {
			state = objectIntact
		} else if equal {
			state = min(state, objectCopied)
		}
		if err != nil && !errors.Is(err, errDamaged) {
			return state, err
		}
	}
	return state, nil
}

func (a *Archive) packSum(data []byte) string {
	sum := keyedHash(a.blockKey, data)
	return hex.EncodeToString(sum[:8])
}
