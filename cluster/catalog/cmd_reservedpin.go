package catalog

import "github.com/redoubt-dr/redoubt/timeline"

// reservedPins is how many pins SetReservedPin may add to a group beyond MaxPins.
const reservedPins = 256

// SetReservedPin is SetPin for the pins that Redoubt sets itself, for test failovers and branches,
// when a group has MaxPins already. Holds cannot be ended early, so they must not use up the room
// that a test failover needs. It is a separate command because older versions refuse a SetPin
// beyond MaxPins. Result: nil.
type SetReservedPin SetPin

func (c SetReservedPin) kind() kind      { return kindSetReservedPin }
func (c *SetReservedPin) code(cd *coder) { (*SetPin)(c).code(cd) }

func (c SetReservedPin) check() error {
	if c.Pin.Kind == timeline.PinHold {
		return invalid("hold point of group", string(c.Group), "a hold cannot be a reserved pin")
	}
	return SetPin(c).check()
}

func (c SetReservedPin) apply(s *state) (any, error) {
	return SetPin(c).applyUpTo(s, MaxPins+reservedPins)
}
