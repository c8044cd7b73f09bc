package ship

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

// Custody tracks which of a journal's records relays hold, so that the journal can drop records
// that the secondary site has not stored yet. Such records are "entrusted": only relays have them.
// A Custody outlives the journal's Senders. Its methods may be called concurrently.
//
// The life of an entrusted record:
//
//  1. beginFreeRun saves a new run number, and the sender deposits the run's deltas at relays.
//  2. Relays report what they hold durably, and updateReach computes the Reach from that.
//  3. When the journal needs space, GiveUp or Entrust saves how far relays hold its records, and
//     then drops them. The journal marks their blocks in its dirty map, as in any overflow, but
//     Gap hides this while everything dropped is entrusted.
//  4. Once the secondary site has acknowledged them all, release discards the dirty map.
//  5. If relays do not deliver, stopWaiting or Abandon forgets what they hold. The dirty map then
//     is an ordinary gap, and its blocks are sent again. So a lost relay costs a gap at most.
//
// Invariants:
//
//   - The ledger is saved before records are dropped, and before a run number is used. A crash
//     therefore neither turns entrusted records into a gap nor reuses a number.
//   - A relay's report counts only if it is of the newest run, continues the floor without a hole,
//     and claims no more than the incarnation that began the run has sent (see held).
//   - No run starts at or below the floor, and no bound run starts while records are entrusted:
//     it would void the only copy.
//   - Except for the run number, the ledger is valid for one epoch only.
type Custody struct {
	j *journal.Journal

	mu    sync.Mutex
	l     ledger // as the journal has it
	reach Reach
}

// Reach is the last LSN that relays hold without a hole.
type Reach struct {
	One, All redoubt.LSN // at one relay or more; at as many relays as copies are configured
	Rising   bool        // a relay is still accepting deltas
}

// ledger is what a Custody keeps in the journal's state.
type ledger struct {
	Run  Run `json:"run"`            // the last one that was begun
	Void Run `json:"void,omitempty"` // the last one that was bound to a connection
	// Epoch is the epoch in which a node has agreed to deliveries. The fields below belong to it.
	Epoch     redoubt.Epoch `json:"epoch,omitempty"`
	Life      string        `json:"life,omitempty"`      // the incarnation that began Run; empty if relays do not count
	Entrusted redoubt.LSN   `json:"entrusted,omitempty"` // dropped records up to this LSN are at relays
	Bytes     int64         `json:"bytes,omitempty"`     // their size in the journal
	Holders   []string      `json:"holders,omitempty"`   // the relays that may have some of them
}

const ledgerKey = "custody"

// OpenCustody reads what j knows of relays. It writes nothing until one is used.
func OpenCustody(j *journal.Journal) (*Custody, error) {
	c := &Custody{j: j}
	b, ok, err := j.State(ledgerKey)
	if err != nil || !ok {
		return c, err
	}
	if err := json.Unmarshal(b, &c.l); err != nil {
		return nil, &redoubt.Error{Op: "read the journal's saved state", Object: ledgerKey, Err: fmt.Errorf("%w: %v", redoubt.ErrCorrupt, err)}
	}
	return c, nil
}

// lock also resets the state if its epoch is over.
func (c *Custody) lock() (unlock func()) {
	c.mu.Lock()
	if c.l.Epoch != 0 && c.l.Epoch != c.j.Epoch() {
		c.l, c.reach = ledger{Run: c.l.Run}, Reach{}
	}
	return c.mu.Unlock
}

func (c *Custody) save(l ledger) error {
	b, err := json.Marshal(l)
	if err == nil {
		err = c.j.PutState(ledgerKey, b)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errJournal, err)
	}
	c.l = l
	return nil
}

func (c *Custody) ledger() ledger {
	defer c.lock()()
	return c.l
}

// Used reports whether the journal was ever shipped by a host that named a relay.
func (c *Custody) Used() bool { return c.ledger().Run != 0 }

// Reach returns how far relays hold the journal, as they said last.
func (c *Custody) Reach() Reach {
	defer c.lock()()
	return c.reach
}

// Gap is that of the journal, unless all of it is entrusted.
func (c *Custody) Gap() (journal.Gap, bool) {
	if c.j.GivenUp() == 0 {
		return journal.Gap{}, false
	}
	defer c.lock()()
	if c.j.GivenUp() <= c.l.Entrusted {
		return journal.Gap{}, false
	}
	return c.j.Gap()
}

// Entrusted returns what only relays have, if the secondary has everything up to acked.
func (c *Custody) Entrusted(acked redoubt.LSN) Entrusted {
	defer c.lock()()
	gap, _ := c.j.Gap()
	upTo, after := min(gap.UpTo, c.l.Entrusted), max(acked, gap.From)
	if upTo <= after {
		return Entrusted{}
	}
	left := float64(upTo-after) / float64(upTo-gap.From)
	return Entrusted{After: after, UpTo: upTo, Bytes: int64(left * float64(c.l.Bytes)), Since: time.Unix(0, gap.Since)}
}

// GiveUp is that of the cursor. What relays hold is noted first, or a crash would make it a gap.
func (c *Custody) GiveUp(cur *journal.Cursor, upTo redoubt.LSN) error {
	defer c.lock()()
	return c.giveUp(cur, upTo)
}

// Entrust is GiveUp for no more than all copies hold: it never leaves a gap.
func (c *Custody) Entrust(cur *journal.Cursor, upTo redoubt.LSN) error {
	defer c.lock()()
	return c.giveUp(cur, min(upTo, c.reach.All))
}

func (c *Custody) giveUp(cur *journal.Cursor, upTo redoubt.LSN) error {
	if err := c.entrust(cur.Acked(), upTo); err != nil {
		return err
	}
	return cur.GiveUp(upTo)
}

func (c *Custody) entrust(acked, upTo redoubt.LSN) error {
	l := c.l
	after := max(acked, l.Entrusted)
	if l.Entrusted = min(upTo, c.reach.One); l.Entrusted <= after {
		return nil
	}
	l.Bytes += c.j.Held(after, l.Entrusted)
	return c.save(l)
}

// Abandon gives up all that the secondary lacks, whatever relays hold of it: a gap begins.
func (c *Custody) Abandon(cur *journal.Cursor) error {
	defer c.lock()()
	if err := c.forget(); err != nil {
		return err
	}
	return cur.GiveUp(c.j.Head().LSN)
}

// stopWaiting turns the entrusted records into a gap.
func (c *Custody) stopWaiting() error {
	defer c.lock()()
	return c.forget()
}

func (c *Custody) forget() error {
	if c.reach = (Reach{}); c.l.Life == "" && c.l.Entrusted == 0 {
		return nil
	}
	return c.save(ledger{Run: c.l.Run, Void: c.l.Void, Epoch: c.l.Epoch})
}

// floor is the last LSN that is acknowledged or entrusted. No delta up to it is built again.
func (c *Custody) floor(acked redoubt.LSN) redoubt.LSN {
	return max(acked, min(c.l.Entrusted, c.j.GivenUp()))
}

// lastRelayOnly returns the last LSN that only relays have, 0 if there is none.
func (c *Custody) lastRelayOnly(acked redoubt.LSN) redoubt.LSN {
	defer c.lock()()
	if floor := c.floor(acked); floor > acked {
		return floor
	}
	return 0
}

// held returns the last LSN of a relay that reports h, or 0 if the report does not count.
func (c *Custody) held(h Holding, acked redoubt.LSN, life *Life) redoubt.LSN {
	newestRun := c.l.Life != "" && h.Run == c.l.Run
	contiguous := h.First <= max(c.floor(acked), h.Committed)+1
	if !newestRun || !contiguous || h.Last > life.sentBy(c.l.Life) {
		return 0
	}
	return h.Last
}

// updateReach takes the relays' reports, and drops the dirty map once all entrusted records are acknowledged.
func (c *Custody) updateReach(all []Holding, copies int, rising bool, acked redoubt.LSN, life *Life) error {
	defer c.lock()()
	ends := make([]redoubt.LSN, max(len(all), copies))
	for i, h := range all {
		ends[i] = c.held(h, acked, life)
	}
	slices.Sort(ends)
	c.reach = Reach{One: max(c.reach.One, ends[len(ends)-1]), All: ends[len(ends)-copies], Rising: rising}
	givenUp := c.j.GivenUp()
	if givenUp == 0 || givenUp > min(acked, c.l.Entrusted) {
		return c.entrust(acked, givenUp) // it may have been on its way when it was given up
	}
	return c.release()
}

// Arrived says that the secondary has everything up to lsn, which no ack will tell: the epoch is
// over. If that is all that was given up and entrusted, the dirty map is dropped.
func (c *Custody) Arrived(cur *journal.Cursor, lsn redoubt.LSN) error {
	defer c.lock()()
	givenUp := c.j.GivenUp()
	if givenUp == 0 || givenUp > min(lsn, c.l.Entrusted) {
		return nil
	}
	if err := cur.Ack(givenUp); err != nil {
		return err
	}
	return c.release()
}

// release drops the dirty map of entrusted writes that have all arrived.
func (c *Custody) release() error {
	gap, _ := c.j.Gap()
	if _, err := c.j.CloseGap(gap.Serial); err != nil {
		return err
	}
	l := c.l
	l.Entrusted, l.Bytes = 0, 0
	return c.save(l)
}

// noteSecondary records that the secondary site accepts deliveries in this epoch, and the newest run
// it knows. That run is ahead of the ledger if the journal was restored from a copy.
func (c *Custody) noteSecondary(epoch redoubt.Epoch, known Run) error {
	defer c.lock()()
	l := c.l
	if l.Epoch == epoch && known <= l.Run {
		return nil
	}
	if l.Epoch = epoch; known > l.Run {
		l.Run, l.Life = known, ""
	}
	return c.save(l)
}

// next returns the number of the run to come, which the relays must not know yet.
func (c *Custody) next(at map[string]Holding) Run {
	last := c.l.Run
	for _, h := range at {
		if h.Run < c.l.Run+1<<20 { // a relay cannot use the numbers up
			last = max(last, h.Run)
		}
	}
	return last + 1
}

// beginBoundRun begins a run that makes all before it void; 0 if relays still hold entrusted writes.
func (c *Custody) beginBoundRun(at map[string]Holding, acked redoubt.LSN) (Run, error) {
	defer c.lock()()
	if c.floor(acked) > acked {
		return 0, nil
	}
	run := c.next(at)
	c.reach = Reach{}
	return run, c.save(ledger{Run: run, Void: run, Epoch: c.l.Epoch})
}

// beginFreeRun starts a run at these relays, after what all of them hold, or else after the floor.
func (c *Custody) beginFreeRun(at map[string]Holding, acked redoubt.LSN, life *Life) (run Run, start redoubt.LSN, err error) {
	defer c.lock()()
	l, floor := c.l, c.floor(acked)
	if c.j.GivenUp() > l.Entrusted {
		return 0, 0, errOverflow
	}
	if floor == acked {
		l.Holders = nil
	}
	held := life.Sent
	for name, h := range at {
		held = min(held, c.held(h, acked, life))
		if !slices.Contains(l.Holders, name) {
			l.Holders = append(slices.Clip(l.Holders), name)
		}
	}
	held = max(held, floor)
	l.Run, l.Life, l.Entrusted = c.next(at), life.ID, min(l.Entrusted, held)
	c.reach = Reach{One: held, Rising: true}
	return l.Run, held + 1, c.save(l)
}

// stopDepositing records that no more deltas go to relays.
func (c *Custody) stopDepositing() {
	defer c.lock()()
	c.reach.All, c.reach.Rising = 0, false
}
