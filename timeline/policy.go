package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// Policy says which recovery points of a group are kept. Times are those of
// the writes; buckets of a tier begin at multiples of its Step since 1970 UTC.
type Policy struct {
	// Every keeps every write that is younger.
	Every time.Duration `json:"every"`
	// Tiers keep the last write of each bucket; by rising Step, each a multiple
	// of the one before, and rising For.
	Tiers []Tier `json:"tiers"`
	// Bookmarks keeps bookmarks that are younger, whatever the tiers say.
	Bookmarks time.Duration `json:"bookmarks"`
}

// Tier keeps one point per Step for writes younger than For.
type Tier struct {
	Step time.Duration `json:"step"`
	For  time.Duration `json:"for"`
}

const (
	// MaxTiers is the largest number of tiers of a policy.
	MaxTiers = 16
	// MaxSpan is the longest time of a policy: a century.
	MaxSpan = 100 * 366 * Day
)

// DefaultPolicy holds where no operator chose another one.
func DefaultPolicy() Policy {
	return Policy{Every: 15 * time.Minute, Bookmarks: 60 * Day,
		Tiers: []Tier{{time.Second, Day}, {time.Minute, 3 * Day}, {time.Hour, 14 * Day}, {Day, 60 * Day}}}
}

// Longest is the age at which the last tier ends.
func (p Policy) Longest() time.Duration {
	if n := len(p.Tiers); n > 0 {
		return p.Tiers[n-1].For
	}
	return p.Every
}

// Validate returns ErrInvalid and says what is wrong. The catalog may store its texts, so they must not change.
func (p Policy) Validate() error { return p.validate(false) }

// validate describes a problem in the stored wording, or in the one for operators.
func (p Policy) validate(forOperator bool) error {
	bad := func(stored, shown string, a ...any) error {
		format, hint, example := stored, "such as ", DefaultPolicy()
		if forOperator {
			format, hint = shown, "write a policy such as "
			if near := p.rounded(); near.Validate() == nil {
				example = near
			}
		}
		return &redoubt.Error{Op: "check retention policy", Object: p.String(), Err: fmt.Errorf(format+": %w", append(a, redoubt.ErrInvalid)...), Hint: hint + example.String()}
	}
	if p.Every < time.Second || p.Every > MaxSpan || p.Bookmarks < 0 || p.Bookmarks > MaxSpan {
		return bad("every write is kept for at least a second, at most a century", "the duration of every= must be from 1 second to 100 years, and that of bookmarks= at most 100 years")
	}
	if len(p.Tiers) > MaxTiers {
		return bad("%d tiers, at most %d", "the policy has %d intervals, and the limit is %d", len(p.Tiers), MaxTiers)
	}
	last := Tier{Step: time.Second, For: p.Every}
	for i, t := range p.Tiers {
		switch {
		case t.Step < time.Second || t.Step%last.Step != 0 || i > 0 && t.Step == last.Step:
			return bad("a step of %s after one of %s: it must be a multiple", "the interval %s must be a whole multiple of the previous interval, %s, and longer than it", FormatSpan(t.Step), FormatSpan(last.Step))
		case t.For <= last.For || t.For > MaxSpan:
			return bad("tier %s for %s: it must reach further back than the one before", "in %s=%s, the duration must be longer than the previous one, and at most 100 years", FormatSpan(t.Step), FormatSpan(t.For))
		case t.For < t.Step:
			return bad("tier %s for %s holds no bucket", "in %s=%s, the duration is shorter than the interval", FormatSpan(t.Step), FormatSpan(t.For))
		}
		last = t
	}
	return nil
}

// rounded makes each step a multiple of the one before, as a tier can keep only points that the
// previous one has kept. It also supplies a missing Every.
func (p Policy) rounded() Policy {
	p.Every, p.Tiers = cmp.Or(p.Every, DefaultPolicy().Every), slices.Clone(p.Tiers)
	for i := 1; i < len(p.Tiers); i++ {
		p.Tiers[i].Step = p.Tiers[i].Step.Truncate(p.Tiers[i-1].Step)
	}
	return p
}

// String returns the form that ParsePolicy reads: "every=15m,1s=1d,1m=3d,bookmarks=60d".
func (p Policy) String() string {
	out := []string{"every=" + FormatSpan(p.Every)}
	for _, t := range p.Tiers {
		out = append(out, FormatSpan(t.Step)+"="+FormatSpan(t.For))
	}
	return strings.Join(append(out, "bookmarks="+FormatSpan(p.Bookmarks)), ",")
}

// ParsePolicy reads what String writes. A tier that is not named is not kept;
// every must be there. Without bookmarks the time of DefaultPolicy holds;
// bookmarks=0s keeps none. The result is valid.
func ParsePolicy(s string) (Policy, error) {
	p := Policy{Bookmarks: DefaultPolicy().Bookmarks}
	for _, part := range strings.Split(s, ",") {
		name, value, ok := strings.Cut(strings.TrimSpace(part), "=")
		if !ok {
			return p, &redoubt.Error{Op: "parse retention policy", Object: s, Err: fmt.Errorf("the part %q is not of the form NAME=DURATION: %w", part, redoubt.ErrInvalid), Hint: "write a policy such as " + DefaultPolicy().String()}
		}
		d, err := ParseSpan(value)
		if err != nil {
			return p, err
		}
		switch name {
		case "every":
			p.Every = d
		case "bookmarks":
			p.Bookmarks = d
		default:
			step, err := ParseSpan(name)
			if err != nil {
				return p, err
			}
			p.Tiers = append(p.Tiers, Tier{step, d})
		}
	}
	return p, p.validate(true)
}

// Equal reports whether the policies say the same.
func (p Policy) Equal(q Policy) bool {
	return p.Every == q.Every && p.Bookmarks == q.Bookmarks && slices.Equal(p.Tiers, q.Tiers)
}
