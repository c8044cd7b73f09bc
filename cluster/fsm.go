package cluster

import (
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// fsm hands what Raft commits to the catalog.
type fsm struct {
	machine *catalog.StateMachine
	// fatal is called when an entry cannot be understood: to skip what the
	// other nodes apply would let the catalogs part.
	fatal   func(error)
	applied func(catalog.Command) // after each

	mu     sync.Mutex // guards the fields below, and orders the changes of machine
	failed error
	early  uint64 // the last entry that applyEarly has applied, until Raft has delivered it
}

var _ raft.FSM = (*fsm)(nil)

// Apply is called by Raft with one committed entry at a time. It returns the
// encoded outcome, or an error value if the entry could not be applied at all.
func (f *fsm) Apply(l *raft.Log) any {
	f.mu.Lock()
	defer f.mu.Unlock()
	skip := l.Index <= f.early
	if l.Index >= f.early {
		f.early = 0
	}
	if skip {
		return errAppliedEarly // Nobody waits for the outcome of an entry from before the restart.
	}
	return f.apply(l)
}

var errAppliedEarly = fmt.Errorf("the catalog is ahead of Raft: %w", redoubt.ErrUnavailable)

// applyEarly applies an entry that Raft has yet to deliver; see replay.go. The caller holds f.mu.
func (f *fsm) applyEarly(l *raft.Log) error {
	if l.Type == raft.LogCommand {
		f.apply(l)
		f.early = l.Index
	}
	return f.failed
}

func (f *fsm) apply(l *raft.Log) any {
	if f.failed != nil {
		return f.failed
	}
	v, err := catalog.DecodeEnvelope(l.Data)
	if err != nil {
		f.failed = fail("apply log entry", fmt.Sprint(l.Index), err, "if a newer version wrote the entry, upgrade this node to that version")
		f.fatal(f.failed)
		return f.failed
	}
	out := f.machine.Apply(l.Index, v)
	f.applied(v.Cmd)
	return out
}

// Snapshot captures the state; it is written out later, beside Apply.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failed != nil {
		return nil, f.failed
	}
	if f.early != 0 { // Raft would label the snapshot with an earlier index.
		return nil, errAppliedEarly
	}
	return &snapshot{s: f.machine.Snapshot()}, nil
}

// Restore replaces the state by that of a snapshot; on an error it stays as it was.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer func() { _ = r.Close() }()
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.machine.Restore(r); err != nil {
		return fail("restore catalog", "", err, "")
	}
	f.early = 0
	return nil
}

// snapshot is a captured catalog on its way to a file.
type snapshot struct{ s *catalog.Snapshot }

var _ raft.FSMSnapshot = (*snapshot)(nil)

// Persist streams the snapshot to the sink.
func (p *snapshot) Persist(sink raft.SnapshotSink) error {
	if err := p.s.Write(sink); err != nil {
		_ = sink.Cancel()
		return fail("write catalog snapshot", sink.ID(), err, "")
	}
	return sink.Close()
}

// Release lets the captured catalog go.
func (p *snapshot) Release() { p.s = nil }
