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

// tag returns the type of the outcome. An error hides the value.
func (o outcome) tag() uint8 {
	if o.err != nil {
		return tagError
	}
	switch o.value.(type) {
	case Group:
		return tagGroup
	case []CommitResult:
		return tagCommits
	}
	return tagNone
}

func (o *outcome) code(cd *coder) {
	tag := o.tag()
	cd.u8(&tag)
	switch tag {
	case tagError:
		cd.error(&o.err)
	case tagNone:
	case tagGroup:
		g, _ := o.value.(Group)
		if cd.group(&g); cd.reading {
			o.value = g
		}
	case tagCommits:
		results, ok := o.value.([]CommitResult)
		if !ok {
			results = []CommitResult{}
		}
		if list(cd, &results, MaxBatch, "number of results", cd.commitResult); cd.reading {
			o.value = results
		}
	default:
		cd.bad("the command's result has an unknown type")
	}
}

func (cd *coder) commitResult(r *CommitResult) {
	cd.groupID(&r.Group)
	cd.pos(&r.Committed)
	failed := r.Err != nil
	if cd.bool(&failed); failed {
		cd.error(&r.Err)
	}
}

func (o outcome) encode() []byte {
	var cd coder
	o.code(&cd)
	return cd.b
}

func decodeOutcome(b []byte) (outcome, error) {
	var o outcome
	cd := newDecoder(b)
	o.code(cd)
	if err := cd.done(); err != nil {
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

// storedError is what an outcome keeps of an error.
type storedError struct {
	sentinel               uint8 // an index into sentinels
	op, object, hint, text string
}

func storeError(err error) storedError {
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
	clip := func(s string) string { return s[:min(len(s), maxText)] }
	return storedError{uint8(code), clip(re.Op), clip(re.Object), clip(re.Hint), clip(text)}
}

func (e storedError) restore() error {
	if e.text == "" && e.sentinel == 0 {
		e.text = "unknown cause"
	}
	return &redoubt.Error{Op: e.op, Object: e.object, Hint: e.hint, Err: redoubt.NewRemoteError(e.text, sentinels[e.sentinel])}
}

func (cd *coder) error(err *error) {
	var e storedError
	if !cd.reading {
		e = storeError(*err)
	}
	cd.u8(&e.sentinel)
	if e.sentinel > lastSentinel {
		cd.bad("unknown error code")
		return
	}
	cd.str(&e.op, maxText, "text")
	cd.str(&e.object, maxText, "text")
	cd.str(&e.hint, maxText, "text")
	cd.str(&e.text, maxText, "text")
	if cd.reading {
		*err = e.restore()
	}
}
