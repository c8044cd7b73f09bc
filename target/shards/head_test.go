package shards

import (
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

func TestReadHintNamesAKeyThatAPeerLacks(t *testing.T) {
	for cause, wantUsual := range map[error]bool{secret.ErrNoKey: false, redoubt.ErrUnavailable: true} {
		err := errors.Join(errAvoided, wire.DecodeError("call", "n2", wire.EncodeError(cause)))
		if got := readHint(err, "usual"); (got == "usual") != wantUsual {
			t.Errorf("%v: the hint is %q", cause, got)
		}
	}
}
