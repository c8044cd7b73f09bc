package catalog

import (
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// outcome is what a command came to: a result or an error. It is kept in the
// dedupe table and travels to the node that proposed, so it has an encoding.
type outcome struct {
	value any // nil, Group or []CommitResult
	err   error
}

const (
	tagError   = 0
	tagNone    = 1
	tagGroup   = 2
	tagCommits = 3

	maxText = 4096
)

// CommitResult answers for one batch of a CommitSegments.
type CommitResult struct {
	Group     redoubt.GroupID
	Committed redoubt.Position // what is committed now, also when Err is set and the group is known
	Err       error            // nil, or why nothing of the batch was taken
}

func (o outcome) encode() []byte {
	var e encoder
	switch v := o.value.(type) {
	case Group:
		if o.err == nil {
			e.u8(tagGroup)
			e.group(&v)
		}
	case []CommitResult:
		if o.err == nil {
			e.u8(tagCommits)
			e.uvar(uint64(len(v)))
			for _, r := range v {
				e.str(string(r.Group))
				e.pos(r.Committed)
				e.bool(r.Err != nil)
				if r.Err != nil {
					e.error(r.Err)
				}
			}
		}
	default:
		if o.err == nil {
			e.u8(tagNone)
		}
	}
	if o.err != nil {
		e.u8(tagError)
		e.error(o.err)
	}
	return e.b
}

func decodeOutcome(b []byte) (outcome, error) {
	d := &decoder{b: b}
	var o outcome
	switch d.u8() {
	case tagError:
		o.err = d.error()
	case tagNone:
	case tagGroup:
		if g := d.group(); d.err == nil {
			o.value = *g
		}
	case tagCommits:
		n := d.count(MaxBatch, "number of results")
		rs := make([]CommitResult, 0, n)
		for range n {
			r := CommitResult{Group: redoubt.GroupID(d.str(maxName, "group")), Committed: d.pos()}
			if d.bool() {
				r.Err = d.error()
			}
			rs = append(rs, r)
		}
		o.value = rs
	default:
		d.bad("the command's result has an unknown type")
	}
	if err := d.done(); err != nil {
		return outcome{}, fail("decode a command's result", "", err, "")
	}
	return o, nil
}

// DecodeOutcome reads what StateMachine.Apply returned: the command's result
// (see its comment), or the error that it was refused with, reworded for operators.
func DecodeOutcome(b []byte) (any, error) {
	o, err := decodeOutcome(b)
	if err != nil {
		return nil, err
	}
	if results, ok := o.value.([]CommitResult); ok {
		for i := range results {
			results[i].Err = reword(results[i].Err)
		}
	}
	return o.value, reword(o.err)
}

// sentinels are the conditions that an outcome can have, by their numbers in it.
var sentinels = func() (by [lastSentinel + 1]error) {
	for _, c := range redoubt.Conditions() {
		if c.Outcome != 0 {
			by[c.Outcome] = c.Err
		}
	}
	return by
}()

const lastSentinel = 9

func (e *encoder) error(err error) {
	var re *redoubt.Error
	if !errors.As(err, &re) {
		re = &redoubt.Error{Op: "apply command", Err: err}
	}
	// The lowest number counts, on each node: it is part of the state.
	code := max(0, slices.IndexFunc(sentinels[:], func(s error) bool { return s != nil && errors.Is(err, s) }))
	text := ""
	if re.Err != nil {
		text = re.Err.Error()
	}
	e.u8(uint8(code))
	for _, s := range []string{re.Op, re.Object, re.Hint, text} {
		e.str(s[:min(len(s), maxText)])
	}
}

func (d *decoder) error() error {
	code := d.u8()
	if code > lastSentinel {
		d.bad("unknown error code")
		code = 0
	}
	re := &redoubt.Error{Op: d.str(maxText, "text"), Object: d.str(maxText, "text"), Hint: d.str(maxText, "text")}
	text := d.str(maxText, "text")
	if text == "" && code == 0 {
		text = "unknown cause"
	}
	re.Err = redoubt.NewRemoteError(text, sentinels[code])
	return re
}
