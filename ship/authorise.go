package ship

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

const (
	maxDisks   = 1024
	maxLineage = 1 << 14
	maxText    = 256
	maxShards  = 64
)

// checkHello refuses what no honest sender says, before any sink sees it.
func checkHello(h *Hello) error {
	fail := func(err error) error {
		return &redoubt.Error{Op: "read the replication request for group", Object: string(h.Group), Err: err}
	}
	if err := redoubt.ValidName("group", string(h.Group)); err != nil {
		return err
	}
	if err := redoubt.ValidName("source", h.Source); err != nil {
		return err
	}
	if tooManyDisks := max(len(h.Disks), len(h.Gone)) > maxDisks || len(h.Joining) > len(h.Disks); tooManyDisks || max(len(h.UUID), len(h.Advertise)) > maxText || len(h.Lineage) > maxLineage {
		return fail(fmt.Errorf("a field of the replication request is too long: %w", redoubt.ErrInvalid))
	}
	if min(h.K, h.M) < 0 || max(h.K, h.M) > maxShards {
		return fail(fmt.Errorf("a redundancy of %d+%d shards is out of range: %w", h.K, h.M, redoubt.ErrInvalid))
	}
	if h.Job != nil {
		if err := h.Job.check(); err != nil {
			return fail(err)
		}
	}
	if err := h.Life.check(); err != nil {
		return fail(err)
	}
	if h.Epoch == 0 && !h.Probe {
		return fail(fmt.Errorf("the replication request has epoch 0: %w", redoubt.ErrInvalid))
	}
	if err := checkAsk(h); err != nil {
		return err
	}
	if err := h.Lineage.Validate(); err != nil {
		return fail(err)
	}
	ids, names := map[redoubt.DiskID]bool{}, map[string]bool{}
	for _, d := range h.Disks {
		if err := redoubt.ValidName("disk", d.Name); err != nil {
			return err
		}
		if !validDisk(d.ID, d.Size) || ids[d.ID] || names[d.Name] {
			return fail(fmt.Errorf("disk %d (%q, %d bytes) has an invalid or duplicate number, name or size: %w", d.ID, d.Name, d.Size, redoubt.ErrInvalid))
		}
		ids[d.ID], names[d.Name] = true, true
	}
	for _, d := range h.Gone {
		if err := redoubt.ValidName("disk", d.Name); err != nil {
			return err
		}
		if !validDisk(d.ID, d.Size) || ids[d.ID] {
			return fail(fmt.Errorf("the removed disk %d (%q, %d bytes) has an invalid or duplicate number or size: %w", d.ID, d.Name, d.Size, redoubt.ErrInvalid))
		}
		ids[d.ID] = true
	}
	return nil
}

// mayAsk checks, before the sink is asked, whether peer may speak for h at all.
func mayAsk(peer pki.Identity, h *Hello) error {
	ok := false
	switch {
	case h.Reverse:
		ok = peer.Role == pki.RoleTarget
	case peer.Role == pki.RoleSource:
		ok = peer.Name == h.Source
	default:
		ok = peer.Role == pki.RoleTarget // if the catalog names it as the writer: mayWrite
	}
	if ok {
		return nil
	}
	return &redoubt.Error{Op: "start replicating group", Object: string(h.Group), Hint: "the name in a host's certificate must match the name in its configuration",
		Err: fmt.Errorf("%s may not replicate on behalf of host %q (reverse replication: %v): %w", peer, h.Source, h.Reverse, redoubt.ErrDenied)}
}

// mayWrite checks the sink's answer: only the group's writer gets a stream.
func mayWrite(peer pki.Identity, h *Hello, w *Welcome) error {
	if firstWriter := w.Writer == "" && peer.Role == pki.RoleSource; h.Reverse || w.Writer == peer.String() || firstWriter {
		return nil
	}
	return &redoubt.Error{Op: "start replicating group", Object: string(h.Group), Err: fmt.Errorf("%s may not send writes, because the group's current writer is %s: %w", peer, w.Writer, redoubt.ErrDenied)}
}

// checkDelta checks that d belongs to this stream and touches its disks only.
func checkDelta(d *Delta, sum uint32, h *Hello, sizes map[redoubt.DiskID]uint64) error {
	fail := func(err error) error {
		return &redoubt.Error{Op: "check the batch of writes", Object: fmt.Sprintf("%s %d:%d-%d", d.Group, d.Epoch, d.First, d.Last), Err: err}
	}
	if d.Group != h.Group {
		return fail(fmt.Errorf("the writes arrived on the connection for group %s, but belong to another group: %w", h.Group, redoubt.ErrInvalid))
	}
	if d.Epoch != h.Epoch {
		return fail(fmt.Errorf("the writes arrived on a connection for epoch %d, but belong to another epoch: %w", h.Epoch, redoubt.ErrFenced))
	}
	for i := range d.Entries {
		e := &d.Entries[i]
		if e.Kind.Shapes() {
			size, ok := sizes[e.Disk]
			if !ok {
				return fail(fmt.Errorf("entry %d (%s) of the batch of writes refers to disk %d, which the sender has not announced: %w", i, e.Kind, e.Disk, redoubt.ErrOutOfRange))
			}
			sizes[e.Disk] = max(size, e.Extent.Off)
		}
		if !onDisk(e.Kind) {
			continue
		}
		size, ok := sizes[e.Disk]
		if !ok || !e.Extent.Within(size) {
			return fail(fmt.Errorf("entry %d of the batch of writes refers to an unknown disk or range (disk %d, range %s): %w", i, e.Disk, e.Extent, redoubt.ErrOutOfRange))
		}
	}
	if err := d.verifySum(sum); err != nil {
		return fail(err)
	}
	return nil
}
