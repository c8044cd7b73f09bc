package service

import (
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// explainPinLimit adds the limit and a hint to the refusal of a pin in a group that has the most
// pins it can have. The catalog's own text cannot change, because all versions must agree on it.
func explainPinLimit(err error, group string, pins int) error {
	if pins < catalog.MaxPins || !errors.Is(err, redoubt.ErrInvalid) {
		return err
	}
	return &redoubt.Error{Op: "pin a recovery point of group", Object: group,
		Err:  fmt.Errorf("the group has %d pins and holds, and the limit is %d: %w", pins, catalog.MaxPins, redoubt.ErrInvalid),
		Hint: "remove a pin (redoubt retention show, redoubt retention unpin), or wait until a hold expires; existing holds can still be extended"}
}
