package catalog

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Limits of the verifications that are remembered.
const (
	// KeptVerifications is how many of one group are remembered.
	KeptVerifications = 32
	// KeptDiffering is how many extents of one verification are remembered.
	KeptDiffering = 64
)

// Verification is what a comparison of a group's two sites found, or, if
// nothing was compared, the root hash of a point at the secondary alone. Times
// are Unix nanoseconds, blocks have 4 KiB.
type Verification struct {
	At        redoubt.Position `json:"at"` // of Root
	Root      [32]byte         `json:"root"`
	Started   int64            `json:"started"`
	Finished  int64            `json:"finished"`
	Compared  bool             `json:"compared"`
	By        string           `json:"by"` // whose disks were compared, or which node computed the root
	Blocks    uint64           `json:"blocks"`
	Moved     uint64           `json:"moved"`     // put off to a later pass, because they were written to
	Unsettled uint64           `json:"unsettled"` // never seen at rest
	Differing uint64           `json:"differing"`
	Passes    uint32           `json:"passes"`
	Extents   []DiskExtent     `json:"extents,omitempty"` // the first of what differs
}

// DiskExtent is a range of a disk.
type DiskExtent struct {
	Disk   redoubt.DiskID `json:"disk"`
	Extent redoubt.Extent `json:"extent"`
}

// Verifications returns what was remembered of a group, oldest first.
func (c *Catalog) Verifications(id redoubt.GroupID) []Verification {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.verified[id]
}

// RecordVerification remembers a verification of a group. Result: nil.
type RecordVerification struct {
	Group        redoubt.GroupID
	Verification Verification
}

func (c RecordVerification) kind() kind { return kindRecordVerification }

func (c *RecordVerification) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.verification(&c.Verification)
}

func (c RecordVerification) check() error {
	v := &c.Verification
	if v.At.IsZero() || v.Finished < v.Started || len(v.Extents) > KeptDiffering || len(v.By) > maxAddr || v.Differing > v.Blocks || v.Unsettled > v.Blocks {
		return invalid("record verification of group", string(c.Group), "it contradicts itself")
	}
	return redoubt.ValidName("group", string(c.Group))
}

func (c RecordVerification) apply(s *state) (any, error) {
	const op = "record verification of group"
	g, err := s.group(op, c.Group)
	if err != nil {
		return nil, err
	}
	if _, ok := g.Lineage.Find(c.Verification.At.Epoch); !ok {
		return nil, invalid(op, string(g.ID), fmt.Sprintf("epoch %d is not one of its own", c.Verification.At.Epoch))
	}
	list := append(slices.Clone(s.verified[g.ID]), c.Verification)
	s.verified[g.ID] = list[max(0, len(list)-KeptVerifications):]
	return nil, nil
}

func (cd *coder) verification(v *Verification) {
	cd.pos(&v.At)
	cd.array(v.Root[:])
	cd.i64(&v.Started)
	cd.i64(&v.Finished)
	cd.bool(&v.Compared)
	cd.str(&v.By, maxAddr, "name")
	cd.uvar(&v.Blocks)
	cd.uvar(&v.Moved)
	cd.uvar(&v.Unsettled)
	cd.uvar(&v.Differing)
	bounded(cd, &v.Passes, math.MaxUint32, "number of passes")
	list(cd, &v.Extents, KeptDiffering, "number of extents", func(x *DiskExtent) {
		cd.diskID(&x.Disk)
		cd.extent(&x.Extent)
	})
}

func (cd *coder) verifications(vs *[]Verification) {
	list(cd, vs, KeptVerifications, "number of verifications", cd.verification)
}

// verified writes one record for each group that was verified.
func (w *snapshotWriter) verified(s *state) {
	for _, id := range slices.Sorted(maps.Keys(s.verified)) {
		vs := s.verified[id]
		w.ofGroup(recVerified, id, func(cd *coder) { cd.verifications(&vs) })
	}
}

func (s *state) loadVerified(cd *coder) {
	id := read(cd.groupID)
	if !isFirstRecord(s, s.verified, id) {
		cd.bad("a verification record is invalid or belongs to an unknown group")
	}
	if vs := read(cd.verifications); vs != nil {
		s.verified[id] = vs
	}
}
