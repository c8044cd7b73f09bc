package home

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
	"github.com/redoubt-dr/redoubt/source"
)

const recordVersion = 1

// record is what a reconciler knows after a crash. See docs/internals/formats/machine.md.
type record struct {
	Version int       `json:"version"`
	Name    string    `json:"name"` // empty: no domain is in the reconciler's care
	UUID    uuid.UUID `json:"uuid"`
	libvirt.Exclusions

	Tenure redoubt.Epoch `json:"tenure"` // that the domain's memory and firmware variables belong to
	Epoch  redoubt.Epoch `json:"epoch"`  // the last one of that tenure

	Idle      bool  `json:"idle,omitempty"`      // it was turned off on purpose, and not by the reconciler
	Start     bool  `json:"start,omitempty"`     // the reconciler owes it a start
	Stopping  int32 `json:"stopping,omitempty"`  // the run that was asked to shut down
	Evicted   bool  `json:"evicted,omitempty"`   // nothing is left of its memory of Tenure
	Autostart bool  `json:"autostart,omitempty"` // the reconciler has turned autostart off
	Frozen    bool  `json:"frozen,omitempty"`    // the reconciler may have frozen the guest

	// With snapshot capture:
	FailedOver bool     `json:"failed_over,omitempty"` // the other site has had production since Tenure
	Migrated   bool     `json:"migrated,omitempty"`    // the domain has left for another host
	Returned   bool     `json:"returned,omitempty"`    // a failback has written the disks since the domain last ran here
	PoweredOff bool     `json:"powered_off,omitempty"` // the guest of Stopping has shut down, and the reconciler ends its QEMU
	Resume     bool     `json:"resume,omitempty"`      // the reconciler may have started the domain paused
	Exclude    []string `json:"exclude,omitempty"`     // the capture.exclude that Exclusions were made from

	LastRun *lastRun `json:"last_run,omitempty"` // nil until the reconciler has seen the domain run

	Addresses readdress.Facts `json:"addresses,omitzero"` // as the guest last gave them
}

// tenure returns the epoch since which a writer has not been fenced.
func tenure(r source.Role) redoubt.Epoch { return cmp.Or(r.Since, r.Epoch) }

// records keeps the record with the group's journal.
type records struct {
	group source.Premises
	mu    sync.Mutex // held for a change
}

func (rs *records) load() (record, error) {
	b, err := rs.group.Kept()
	if err != nil {
		return record{}, err
	}
	return decodeRecord(b)
}

func decodeRecord(b []byte) (r record, err error) {
	switch {
	case len(b) > 0 && json.Unmarshal(b, &r) != nil:
		err = redoubt.ErrCorrupt
	case r.Version > recordVersion:
		err = redoubt.ErrVersion
	default:
		return r, nil
	}
	return record{}, fmt.Errorf("cannot read the journal's record of the VM: %w", err)
}

// now is load for those who leave it to the round to report an error.
func (rs *records) now() record {
	r, _ := rs.load()
	return r
}

// change makes durable what edit changes, if anything.
func (rs *records) change(edit func(*record)) error {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	before, err := rs.group.Kept()
	if err != nil {
		return err
	}
	r, err := decodeRecord(before)
	if err != nil {
		return err
	}
	edit(&r)
	r.Version = recordVersion
	after, err := json.Marshal(r)
	if err != nil || bytes.Equal(before, after) {
		return err
	}
	return rs.group.Keep(after)
}
