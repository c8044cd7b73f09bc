package compare

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

// This file has both ends of the requests that tell a standing, save blocks and read data.

const (
	// MaxRead is the most bytes of one Client.Read.
	MaxRead = 256 << 10
	// MaxSaved is the most extents of one Client.Save.
	MaxSaved = 100_000
	// savedPerFrame extents fit into one request.
	savedPerFrame = 500
	// maxSuspicion bounds the length of Standing.Suspicion.
	maxSuspicion = 1000
)

// Standing is what a source knows about the equality of the two sites. It tells the
// secondary, which shows it in its own health. Times are Unix nanoseconds.
type Standing struct {
	Last      *Record `json:"last,omitempty"`      // the last comparison that finished
	Full      int64   `json:"full,omitempty"`      // when the last pass over all data finished
	Overdue   int64   `json:"overdue,omitempty"`   // when the next one is overdue; 0: never
	Suspicion string  `json:"suspicion,omitempty"` // why the disks may have changed since
	// Trust is the state of the source's disks. Read it with Status, because version 0.3.0 stored only Suspicion.
	Trust trust.Status `json:"trust,omitzero"`
	// Uncompared says that Suspicion includes an outside change that no comparison has examined.
	Uncompared bool `json:"uncompared,omitempty"`
	// Accepted is the last warning of possible damage that an operator has accepted.
	Accepted string `json:"accepted,omitempty"`
	// Every is the period of verification, 0 for none. It is nil if an earlier version stored the standing.
	Every *time.Duration `json:"every,omitempty"`
	// CannotHeal says why the source does not send the data that the server has lost.
	CannotHeal string `json:"cannot_heal,omitempty"`
}

// Status returns the state of the source's disks, whichever version has stored s.
func (s Standing) Status() trust.Status { return s.Trust.Or(s.Suspicion) }

// oversized reports whether s has more than Tell sends.
func (s Standing) oversized() bool {
	return max(len(s.Suspicion), len(s.Trust.Cause), len(s.CannotHeal)) > maxSuspicion || s.Last != nil && len(s.Last.Extents) > 0
}

// StandingStore is a Store that keeps what sources tell it.
type StandingStore interface {
	// NoteStanding returns a warning of possible damage that it keeps although s lacks it, or "".
	NoteStanding(ctx context.Context, peer pki.Identity, group redoubt.GroupID, s Standing) (kept string, err error)
}

// Saver is an Image whose blocks are about to be overwritten by the client.
type Saver interface {
	// Save keeps the present content of the extents durably, and returns a name for it.
	Save(ctx context.Context, extents []DiskExtent) (name string, err error)
}

type saveRequest struct {
	Extents []DiskExtent `json:"extents"`
	More    bool         `json:"more,omitempty"` // another request continues the list
}

type readRequest struct {
	Slot int `json:"slot"`
	DiskExtent
}

// call sends a request as JSON and returns the body of its answer.
func (c *Client) call(typ uint8, request any, answer uint8) ([]byte, error) {
	b, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	return c.request(typ, b, answer)
}

// Tell has the server store s for the group that was opened last. See StandingStore for kept.
func (c *Client) Tell(s Standing) (kept string, err error) {
	if s.Last != nil {
		brief := *s.Last
		brief.Extents, s.Last = nil, &brief
	}
	s.Suspicion, s.Accepted = redoubt.Clip(s.Suspicion, maxSuspicion/2), redoubt.Clip(s.Accepted, maxSuspicion/2)
	s.Trust.Cause, s.CannotHeal = redoubt.Clip(s.Trust.Cause, maxSuspicion/2), redoubt.Clip(s.CannotHeal, maxSuspicion/2)
	b, err := c.call(frameStanding, s, frameNoted)
	return redoubt.Clip(string(b), maxSuspicion), err
}

func (p *serverConn) noteStanding(b []byte) (kept string, err error) {
	s, err := wire.DecodeJSON[Standing](b)
	if err != nil {
		return "", err
	}
	store, ok := p.store.(StandingStore)
	if !ok || s.oversized() {
		return "", wire.BadFrame("the verification status sent by the peer is unexpected or too large")
	}
	return store.NoteStanding(p.ctx, p.peer, p.group, s)
}

// Save has the server keep the present content of extents of the image that was opened
// first, and returns the name under which it did.
func (c *Client) Save(extents []DiskExtent) (name string, err error) {
	left := len(extents)
	for some := range slices.Chunk(extents, savedPerFrame) {
		left -= len(some)
		b, err := c.call(frameSave, saveRequest{Extents: some, More: left > 0}, frameNoted)
		if err != nil {
			return "", err
		}
		name = string(b)
	}
	return name, nil
}

func (p *serverConn) save(b []byte) ([]byte, error) {
	r, err := wire.DecodeJSON[saveRequest](b)
	if err != nil {
		return nil, err
	}
	if p.toSave = append(p.toSave, r.Extents...); len(p.toSave) > MaxSaved || p.slot[slotBase] == nil {
		return nil, wire.BadFrame("cannot save %d disk ranges as a branch: the peer either sent too many ranges or did not first ask to open the disks", len(p.toSave))
	}
	saver, ok := p.slot[slotBase].image.(Saver)
	if !ok {
		return nil, wire.BadFrame("the peer asked to save the differing blocks as a branch, which this daemon does not support")
	}
	if r.More {
		return nil, nil
	}
	name, err := saver.Save(p.ctx, p.toSave)
	p.toSave = nil
	return []byte(name), err
}

// Read returns at most MaxRead bytes of the image in a slot. The server allows it only if the
// image has a method Readable() bool that returns true.
func (c *Client) Read(slot int, x DiskExtent) ([]byte, error) {
	b, err := c.call(frameRead, readRequest{Slot: slot, DiskExtent: x}, frameData)
	if err == nil && uint64(len(b)) != x.Extent.Len {
		err = wire.BadFrame("the peer returned %d bytes of disk data instead of %d bytes", len(b), x.Extent.Len)
	}
	return slices.Clone(b), err
}

func (p *serverConn) read(b []byte) ([]byte, error) {
	r, err := wire.DecodeJSON[readRequest](b)
	if err != nil {
		return nil, err
	}
	if r.Slot < 0 || r.Slot >= slots {
		return nil, wire.BadFrame("the peer sent a malformed request to read disks for a comparison: handle %d is out of range", r.Slot)
	}
	o, disk, err := p.diskInSlot(uint8(r.Slot), r.Disk)
	if err != nil {
		return nil, err
	}
	if !o.readable || r.Extent.Len > MaxRead || !r.Extent.Within(disk.Size) {
		return nil, wire.BadFrame("the peer is not allowed to read range %s of disk %s", r.Extent, disk.Name)
	}
	data := make([]byte, r.Extent.Len)
	return data, o.image.Read(p.ctx, disk.ID, data, r.Extent.Off)
}
