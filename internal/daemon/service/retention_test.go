package service

import (
	"errors"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

func TestHoldsEndWithinReason(t *testing.T) {
	now := time.Date(2026, 12, 18, 0, 0, 0, 0, time.UTC)
	for year, ok := range map[int]bool{2027: true, 2037: true, 2038: true, 2040: false, 2207: false, 2250: false, 9999: false} {
		err := holdable("shop", now, now.AddDate(year-2026, 0, 0))
		if (err == nil) != ok || err != nil && (!errors.Is(err, redoubt.ErrInvalid) || redoubt.Hint(err) == "") {
			t.Errorf("until %d: %v", year, err)
		}
	}
}

func TestPinLimitHasAHint(t *testing.T) {
	for pins, hinted := range map[int]bool{1023: false, 1024: true} {
		if err := explainPinLimit(redoubt.ErrInvalid, "shop", pins); !errors.Is(err, redoubt.ErrInvalid) || (redoubt.Hint(err) != "") != hinted {
			t.Errorf("%d pins: %v", pins, err)
		}
	}
}
