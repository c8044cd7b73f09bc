package follow

import (
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/policy"
)

// groupsARound is for how many groups a host pays in each round: one with more looks at
// them less often.
const groupsARound = 200

// reporter tells the site of the host's groups whenever it knows something else.
type reporter struct {
	o       Options
	edition string // digest at the last look
	skip    int    // rounds until the next one
	refused string // digest of a report that the site does not take
}

func (r *reporter) tell(ctx context.Context, a policy.Answer) {
	if r.skip--; r.skip >= 0 && a.Digest == r.edition {
		return
	}
	groups := r.o.Groups()
	r.edition, r.skip = a.Digest, len(groups)/groupsARound
	report := policy.NewReport(groups)
	digest := policy.Digest(report)
	if digest == a.Report || digest == r.refused {
		return
	}
	// After any other error the site's next answer shows that it lacks the report.
	if err := r.o.Call(ctx, policy.MethodReport, report, new(any)); errors.Is(err, redoubt.ErrInvalid) {
		r.refused = digest
		r.o.Logger.Warn("the secondary site did not accept the labels and settings of this host's groups", "err", err)
	}
}
