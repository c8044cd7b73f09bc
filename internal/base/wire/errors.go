package wire

import (
	"encoding/json"
	"errors"
	"slices"
	"syscall"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
)

type errorBody struct {
	Text  string `json:"text"`
	Hint  string `json:"hint,omitempty"`
	Codes []int  `json:"codes,omitempty"`
}

const maxErrorText = 4 << 10

// conditions are those that have a code in an error body.
var conditions = append(slices.DeleteFunc(redoubt.Conditions(), func(c redoubt.Condition) bool { return c.Wire == 0 }),
	redoubt.Condition{Err: secret.ErrNoKey, Wire: 16},
	redoubt.Condition{Err: syscall.EMFILE, Wire: 17}, redoubt.Condition{Err: syscall.ENFILE, Wire: 18}, redoubt.Condition{Err: syscall.ENOMEM, Wire: 19})

// EncodeError makes a frame's body of err: its text, its hint and the numbers of
// its conditions.
func EncodeError(err error) []byte {
	e := errorBody{Text: redoubt.Clip(err.Error(), maxErrorText), Hint: redoubt.Clip(redoubt.Hint(err), maxErrorText)}
	for _, c := range conditions {
		if errors.Is(err, c.Err) {
			e.Codes = append(e.Codes, c.Wire)
		}
	}
	slices.Sort(e.Codes)
	b, jerr := json.Marshal(e)
	if jerr != nil {
		return []byte(`{"text":"error that cannot be encoded"}`)
	}
	return b
}

// DecodeError turns the body that EncodeError made back into an error, as a
// redoubt.Error with operation op and object; the hint is the peer's. It never
// returns nil.
func DecodeError(op, object string, body []byte) error {
	var e errorBody
	if err := json.Unmarshal(body, &e); err != nil || e.Text == "" {
		return &redoubt.Error{Op: op, Object: object, Err: redoubt.NewRemoteError("the peer sent an error message that cannot be decoded", redoubt.ErrCorrupt)}
	}
	var is []error
	for _, c := range conditions {
		if slices.Contains(e.Codes, c.Wire) {
			is = append(is, c.Err)
		}
	}
	return &redoubt.Error{Op: op, Object: object, Hint: e.Hint, Err: redoubt.NewRemoteError(e.Text, is...)}
}
