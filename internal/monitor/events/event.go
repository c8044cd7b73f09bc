// Package events keeps the site's event log, which is also its audit trail.
//
// The log is stored in documents of the catalog, so every node has a copy and can read it without
// I/O: see Read, All, Wait and Unhealthy. A daemon adds to it through its Recorder. Append is for
// events that must be committed together with other documents. DESIGN.md explains the choices.
package events

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/redoubt-dr/redoubt"
)

// The kinds of events, and how each uses the fields of Event.
const (
	// KindHealth is a change of an object's health level or of the codes of its reasons. Action is
	// ActionChange, or ActionRemove if an unhealthy object was deleted. Old and New are levels
	// (Normal, Warning, Critical); New is Normal after a removal. Codes, Text and Hint give the
	// reasons, the worst first, with one line of Text for each. ID names the incident: it is the
	// same for all events from the one that leaves Normal to the one that returns to it.
	//
	// A group's events leave out the reasons that belong to a node or to the site.
	KindHealth = "health"
	// KindAction is a call of the admin API. Action is its method, such as SetRetention. New holds
	// the request. If it changed a setting, Old and New hold the setting before and after.
	KindAction = "action"
	// KindJob is the start or a change of state of a group's job. Action is the job's kind, such as
	// planned-failover, ID is GROUP/NUMBER, and Old and New are states. The jobs of a rollback have
	// ActionRollback, and record only its start and its end.
	KindJob = "job"
	// KindProduction says that another node, New, now serves a failed-over group. Action is move or takeover.
	KindProduction = "production"
	// KindPlan is like KindJob for a run of a recovery plan. Action is, for example, "test failover".
	KindPlan = "plan"
	// KindCheck is a finished recovery check. Action is its script, and New the position checked.
	KindCheck = "check"
	// KindVerification is a finished comparison of the sites, or the computed hash of a point.
	KindVerification = "verification"
	// KindLock is a change of a group's retention lock, including the end of its grace period. Old
	// and New describe the lock. With another outcome than OK, a node has defended a lock, or cannot.
	KindLock = "lock"
	// KindPolicy says that policies have weakened one key of a group's protection from Old to New.
	// Action is ActionChange, and ID the key.
	KindPolicy = "policy"
	// KindDetection says that mass encryption is suspected in a group (Action suspect, with the clean
	// point in New), or that a policy has turned its detection off (ActionChange).
	KindDetection = "detection"
	// KindQuorum says that Node has started, or has lost or regained contact with a leader.
	KindQuorum = "quorum"
	// KindRequest is about a call that waits for a delay or for approval. Action is its method, ID
	// the request, and New its state. The first event has the outcome Started, and the call in Old.
	KindRequest = "request"
	// KindAlert is about the delivery of alerts.
	KindAlert = "alert"
	// KindArchive is work on the archive. Action is upload, verify, collect, or stop or reduce for a
	// change of a group's schedule. New is the position of the point, and ID its name in the archive.
	KindArchive = "archive"
	// KindVCenter is a change to a group's VM through vCenter. Action says which, such as power_off. ID
	// is the VM's instance UUID, and New its name if the change succeeded.
	KindVCenter = "vcenter"
	// KindLog is about the log itself, such as the deletion of its oldest events.
	KindLog = "log"
)

// Kinds returns all kinds of events.
func Kinds() []string {
	return []string{KindHealth, KindAction, KindJob, KindProduction, KindPlan, KindCheck, KindVerification, KindLock, KindPolicy, KindDetection, KindQuorum, KindRequest, KindAlert, KindArchive, KindVCenter, KindLog}
}

// Actions of KindHealth.
const (
	ActionChange = "change"
	ActionRemove = "remove"
)

// ActionRollback is the action of the KindJob events of a rollback.
const ActionRollback = "rollback"

// Codes of events that raise an alert, although they are neither failures nor changes of health.
const (
	CodeDeletionPending   = "deletion-pending"   // a new request deletes many recovery points, or changes the safeguards
	CodeRequestPending    = "request-pending"    // any other new request
	CodeLinkCreated       = "sign-in-link"       // root has invited an operator or a keeper, on a site with approvers
	CodeTakenOver         = "taken-over"         // a standby has taken over the production disks of a node that failed
	CodeLockViolated      = "lock-violated"      // the catalog contradicts a retention lock
	CodeLockRecordLost    = "lock-record-lost"   // a node cannot read its own record of locks
	CodeCommandRefused    = "command-refused"    // the leader has refused another node's command to protect locks
	CodeProtectionReduced = "protection-reduced" // a group is archived less, or no longer examined for mass encryption
)

// Health levels, as package admin spells them.
const (
	Normal   = "Normal"
	Warning  = "Warning"
	Critical = "Critical"
)

// Outcomes. Health events have none.
const (
	Started   = "started"
	OK        = "ok"
	Failed    = "failed"
	Denied    = "denied"
	Cancelled = "cancelled"
)

// Site is the object of events about the whole site. All other objects are TYPE/NAME, such as
// group/db, node/t1, host/web1, relay/r1, plan/shop or policy/gold.
const Site = "site"

// An Event is one entry of the log. The log sets Seq, Prev and Hash.
type Event struct {
	Seq     uint64    // from 1, without gaps
	Time    time.Time // when it happened, by the clock of Node; a late arrival is older than its neighbours
	Node    string    // the node or host that recorded it
	Person  string    // such as operator/alice or "uid 0"; empty if Redoubt acted by itself
	Kind    string
	Action  string
	Object  string
	ID      string // shared by the events of one incident, job, run or check
	Old     string
	New     string
	Outcome string
	Codes   []string // health codes, or the reason of an error
	Text    string   // what happened or went wrong
	Hint    string   // what to do about it

	Prev Hash // of the event before; zero for the first
	Hash Hash // of Prev, Seq and all other fields
}

// Hash is a SHA-256 sum. Its text form is hexadecimal.
type Hash [sha256.Size]byte

func (h Hash) String() string { return hex.EncodeToString(h[:]) }

// MarshalText implements encoding.TextMarshaler.
func (h Hash) MarshalText() ([]byte, error) { return []byte(h.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (h *Hash) UnmarshalText(text []byte) error {
	b, err := hex.DecodeString(string(text))
	if err != nil || len(b) != len(h) {
		return fmt.Errorf("a hash must have 64 hexadecimal digits: %w", redoubt.ErrInvalid)
	}
	copy(h[:], b)
	return nil
}

// Limits of an event's fields, in bytes. Longer values are cut.
const (
	maxName  = 256
	maxValue = 8 << 10 // Old and New
	maxText  = 2 << 10 // Text and Hint
	maxCodes = 16
)

// clean returns e within the limits, with valid UTF-8 and a time that can be encoded.
func (e Event) clean() Event {
	for _, s := range []*string{&e.Node, &e.Person, &e.Kind, &e.Action, &e.Object, &e.ID, &e.Outcome} {
		*s = clip(*s, maxName)
	}
	e.Old, e.New, e.Text, e.Hint = clip(e.Old, maxValue), clip(e.New, maxValue), clip(e.Text, maxText), clip(e.Hint, maxText)
	var codes []string
	for _, c := range e.Codes[:min(len(e.Codes), maxCodes)] {
		codes = append(codes, clip(c, 64))
	}
	e.Codes = codes
	e.Time = time.UnixMicro(max(e.Time.UnixMicro(), 0)).UTC()
	return e
}

// clip writes bytes that are not UTF-8 as escapes, and cuts the result to at most limit bytes.
func clip(s string, limit int) string {
	if !utf8.ValidString(s) {
		var b strings.Builder
		for s != "" && b.Len() <= limit {
			r, n := utf8.DecodeRuneInString(s)
			if r == utf8.RuneError && n == 1 {
				fmt.Fprintf(&b, `\x%02x`, s[0])
			} else {
				b.WriteString(s[:n])
			}
			s = s[n:]
		}
		s = b.String()
	}
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit-len("…")], "") + "…"
}

// texts returns the text fields in the order of their encoding.
func (e *Event) texts() [11]*string {
	return [...]*string{&e.Node, &e.Person, &e.Kind, &e.Action, &e.Object, &e.ID, &e.Old, &e.New, &e.Outcome, &e.Text, &e.Hint}
}

// appendRecord appends the encoding of all fields except Seq, Prev and Hash.
func (e *Event) appendRecord(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(e.Time.UnixMicro()))
	for _, s := range e.texts() {
		b = append(binary.AppendUvarint(b, uint64(len(*s))), *s...)
	}
	b = binary.AppendUvarint(b, uint64(len(e.Codes)))
	for _, s := range e.Codes {
		b = append(binary.AppendUvarint(b, uint64(len(s))), s...)
	}
	return b
}

// sum returns what e.Hash must be.
func (e *Event) sum() Hash {
	var buf [1024]byte
	return sha256.Sum256(e.appendRecord(binary.BigEndian.AppendUint64(append(buf[:0], e.Prev[:]...), e.Seq)))
}
