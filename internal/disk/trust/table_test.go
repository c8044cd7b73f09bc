package trust

import "testing"

// The invariants are stated without reference to the rows of the table.
func TestEveryTransition(t *testing.T) {
	// The weakest doubt that nobody has cleared for each kind of copy.
	uncleared := map[Copy]Doubt{Ordered: Observed, OrderedUnseen: Suspected, Unchecked: Possible}
	for doubt := NoDoubt; doubt <= Observed; doubt++ {
		for _, damaged := range []bool{false, true} {
			for e := range numEvents {
				for c := range numCopies {
					from := Disk{doubt, damaged}
					to := next(from, e, c)
					sign := e == PossibleChange || e == SuspectedChange || e == ObservedChange
					limit, risky := uncleared[c]
					spoilt := e == FoundDamaged || sign && c != Safe || e == Copied && risky && doubt >= limit
					verified := e == Examined || e == FoundEqual
					for invariant, holds := range map[string]bool{
						"only an operator ends damage":                    !damaged || to.Damaged == (e != Accepted),
						"damage comes exactly from a loss or a bad copy":  damaged || to.Damaged == spoilt,
						"a crash is never damage":                         e != StoppedUncleanly || to.Damaged == damaged,
						"every sign, and a crash, leaves a doubt":         !sign && e != StoppedUncleanly || to.Doubt != NoDoubt,
						"evidence is never weakened by more evidence":     e.Raises() == NoDoubt || to.Doubt == max(doubt, e.Raises()),
						"only evidence raises a doubt":                    to.Doubt <= doubt || e.Raises() != NoDoubt,
						"only a verification restores trust":              doubt == NoDoubt || to.Doubt != NoDoubt || verified,
						"only a verification forgets a sign":              doubt <= Unverified || to.Doubt > Unverified || verified,
						"equal content ends every doubt":                  e != FoundEqual || to.Doubt == NoDoubt,
						"any result ends the doubt of a crash":            !verified || to.Doubt != Unverified,
						"any result lets an operator order a copy":        !verified || to.Doubt < Suspected,
						"a changed disk stays in doubt until it is equal": e != Examined || doubt < Possible || to.Doubt >= Possible,
						"an operator clears what was reported":            e != Approved || doubt == Observed || to.Doubt < Possible,
						"an operator cannot clear an unexamined change":   e != Approved || doubt != Observed || to == from,
						"a doubt is not lowered without a reason":         to.Doubt >= doubt || verified || e == Approved || spoilt,
						"accepting damage keeps the doubt":                e != Accepted || to.Doubt == doubt,
						"further reads do not undo an acceptance":         e != Copied || c != Unchecked || !next(next(to, Accepted, c), e, c).Damaged,
						"a repeated event changes nothing":                next(to, e, c) == to,
					} {
						if !holds {
							t.Errorf("%+v, event %d, copy %d gives %+v, but %s", from, e, c, to, invariant)
						}
					}
				}
			}
		}
	}
}
