package requests

import (
	"crypto/rand"
	"encoding/hex"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// State says how far a request is.
type State string

// The states. All but the first two are final.
const (
	Pending   State = "pending"
	Running   State = "running"
	Done      State = "done"
	Failed    State = "failed"
	Cancelled State = "cancelled"
	Expired   State = "expired"
)

// Open reports whether the request has not ended.
func (s State) Open() bool { return s == Pending || s == Running }

// Life is for how long after its delay a request can still be approved and used.
const Life = 3 * 24 * time.Hour

// A Request is a call that has been held back. Its format is in docs/internals/formats/requests.md.
type Request struct {
	ID     string `json:"id"`
	Method string `json:"method"`
	Body   []byte `json:"body,omitempty"` // the call's message; absent with Repeat, and after the end
	Digest string `json:"digest"`         // equal for equal calls about the same things
	Key    string `json:"key,omitempty"`  // a later call with this key replaces the request

	// Sealed is the call's message with its secrets, encrypted, if Body leaves those out. It is absent after the end.
	Sealed []byte `json:"sealed,omitempty"`

	// What the call was about when it was made. A name may belong to something else by the time it runs.
	Groups  map[string]string `json:"groups,omitempty"` // UUIDs by name
	Subject map[string]string `json:"subject,omitempty"`

	Object  string    `json:"object"`
	Summary string    `json:"summary"`
	Details string    `json:"details,omitempty"`
	Urgent  bool      `json:"urgent,omitempty"` // its alert is Critical
	By      string    `json:"by"`
	Created time.Time `json:"created"`

	Delay         time.Duration `json:"delay,omitempty"`
	NeedsApproval bool          `json:"needs_approval,omitempty"` // even if the site stops requiring it
	SkipsApproval bool          `json:"skips_approval,omitempty"` // even if the site requires it
	Approvers     []string      `json:"approvers,omitempty"`      // if the site has none yet
	Agreed        []string      `json:"agreed,omitempty"`
	AgreedToSkip  []string      `json:"agreed_to_skip,omitempty"` // the approvers who want it to run without its delay
	Repeat        bool          `json:"repeat,omitempty"`         // it runs when its author makes the call again

	State  State     `json:"state"`
	Ended  time.Time `json:"ended,omitzero"`
	Result string    `json:"result,omitempty"`
}

// code names a new request in its alert.
func (r *Request) code() string {
	if r.Urgent {
		return events.CodeDeletionPending
	}
	return events.CodeRequestPending
}

// The kind is secret because a digest would let a reader of a dump guess a password.
var requestTable = document.Versioned[Request]("request" + catalog.SecretSuffix)

// NewID returns the ID for a request. It is random, so that none is reused after a site is restored.
func NewID() string {
	b := make([]byte, 5)
	_, _ = rand.Read(b) // It never fails.
	return hex.EncodeToString(b)
}

// Rules decide whether requests are approved.
type Rules struct {
	Settings
	trust     pki.Trust
	probation time.Duration // what is left of it
}

// GetRules returns the rules in force.
func GetRules(c *catalog.Catalog) (r Rules, err error) {
	if r.Settings, err = GetSettings(c); err == nil {
		r.trust, err = enrol.StoredTrust(c)
	}
	if err == nil {
		r.probation, err = probationTable.Value(c, single)
	}
	return r, err
}

// Revoked reports whether all certificates of a person, given as ROLE/NAME, are revoked.
func (u Rules) Revoked(person string) bool {
	except, revoked := u.trust.Revoked[person]
	return revoked && except == ""
}

// Missing returns how many more approvals r needs, and who can give one.
func (u Rules) Missing(r *Request) (n int, from []string) {
	if r.SkipsApproval || !r.NeedsApproval && len(u.Approvers) == 0 {
		return 0, nil
	}
	approvers := u.Approvers
	if len(approvers) == 0 {
		approvers = r.Approvers
	}
	return u.missingOf(approvers, r.Agreed)
}

// MissingToSkip returns how many more approvers must agree to skip r's delay, and who can. Only the
// approvers in force count, and not those that r itself would appoint or that are on probation.
func (u Rules) MissingToSkip(r *Request) (n int, from []string) {
	if u.probation > 0 {
		return u.missingOf(nil, nil)
	}
	return u.missingOf(u.Approvers, r.AgreedToSkip)
}

// Delays reports whether r has a delay that has not been skipped.
func (u Rules) Delays(r *Request) bool {
	n, _ := u.MissingToSkip(r)
	return r.Delay > 0 && n > 0
}

// TooFewApprovers reports whether the site requires approvals that can no longer be given.
func (u Rules) TooFewApprovers() bool {
	n, from := u.Missing(&Request{})
	return n > len(from)
}

// ApproversLostHint says what a site with too few approvers can do.
const ApproversLostHint = "to turn approvals off after at least 7 days, run `redoubt safeguards set --approvers-lost` as root on a node"

// SkipHint says how the delay of a request can be skipped.
func (u Rules) SkipHint(id string) string {
	hint := "two approvers can skip the delay, but no retention lock, with `redoubt approve " + id + " --skip-delay`"
	if len(u.Approvers) == 0 {
		hint += "; first name them with `redoubt safeguards set --approvers NAME,NAME`, as root on a node"
	} else if u.probation > 0 {
		hint += "; the approvers are new, so " + u.probationHint()
	}
	return hint
}

// missingOf returns how many of two agreements are missing, and who can give one.
func (u Rules) missingOf(approvers, agreed []string) (n int, from []string) {
	n = 2
	for _, person := range approvers {
		person = pki.FoldName(person) // The request may be from an earlier version.
		switch {
		case u.Revoked(person):
		case pki.ListsPerson(agreed, person):
			n--
		default:
			from = append(from, person)
		}
	}
	if n <= 0 {
		return 0, nil
	}
	return n, from
}
