package policy

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	// MaxText is the size of a policy's text at most, in bytes.
	MaxText = 16 << 10

	maxChecks = 8
)

// text is a policy as it is written. What it does not say is nil.
type text struct {
	Name        string `yaml:"name"`
	Description string `yaml:"description"`
	Priority    int    `yaml:"priority"`
	Match       Match  `yaml:"match"`

	Journal struct {
		Max      *string `yaml:"max"`
		Segment  *string `yaml:"segment"`
		OnFull   *string `yaml:"on_full"`
		FullWait *string `yaml:"full_wait"`
	} `yaml:"journal"`
	Redundancy struct {
		Data   *string `yaml:"data"`
		Parity *string `yaml:"parity"`
	} `yaml:"redundancy"`
	BookmarkEvery *string `yaml:"bookmark_every"`
	Verify        struct {
		Every *string `yaml:"every"`
		Rate  *string `yaml:"rate"`
	} `yaml:"verify"`
	Link struct {
		Limit         *string `yaml:"limit"`
		FirstCopy     *string `yaml:"first_copy"`
		CoalesceAfter *string `yaml:"coalesce_after"`
	} `yaml:"link"`
	Capture struct {
		Mode     *string `yaml:"mode"`
		Interval *string `yaml:"interval"`
	} `yaml:"capture"`
	NBD struct {
		Clients []string `yaml:"clients"`
		Shared  *string  `yaml:"shared"`
	} `yaml:"nbd"`
	SafeAt      *string `yaml:"safe_at"`
	RelayCopies *string `yaml:"relay_copies"`
	RelayWait   *string `yaml:"relay_wait"`

	RPO           *config.Duration `yaml:"rpo"`
	ShutdownGrace *config.Duration `yaml:"shutdown_grace"`

	Production struct {
		Flush *string `yaml:"flush"`
	} `yaml:"production"`

	DetectionOff []string `yaml:"detection_off"`

	Archive *archiveText `yaml:"archive"`

	Retention     *string          `yaml:"retention"`
	RetentionLock *config.Duration `yaml:"retention_lock"`
	Checks        []struct {
		Script string           `yaml:"script"`
		At     *string          `yaml:"at"`
		Every  *config.Duration `yaml:"every"`
		Hash   *bool            `yaml:"hash"`
	} `yaml:"checks"`
}

// forHost lists all that a policy can say to a host: no path, script or address.
func (t *text) forHost() map[string]*string {
	var clients *string
	if t.NBD.Clients != nil {
		clients = new(strings.Join(t.NBD.Clients, ","))
	}
	return map[string]*string{
		"journal.max": t.Journal.Max, "journal.segment": t.Journal.Segment, "journal.on_full": t.Journal.OnFull, "journal.full_wait": t.Journal.FullWait,
		"redundancy.data": t.Redundancy.Data, "redundancy.parity": t.Redundancy.Parity,
		"bookmark_every": t.BookmarkEvery, "verify.every": t.Verify.Every, "verify.rate": t.Verify.Rate,
		"link.limit": t.Link.Limit, "link.first_copy": t.Link.FirstCopy, "nbd.clients": clients,
		"link.coalesce_after": t.Link.CoalesceAfter, "safe_at": t.SafeAt, "relay_copies": t.RelayCopies, "relay_wait": t.RelayWait,
		config.KeyCaptureMode: t.Capture.Mode, config.KeyCaptureInterval: t.Capture.Interval, config.KeyShared: t.NBD.Shared,
	}
}

// HostKey reports whether a host takes this key of a group from a policy.
func HostKey(key string) bool {
	_, ok := new(text).forHost()[key]
	return ok
}

// OneLine returns a value as policies and reports have it: with commas in place of line
// ends, as a limit of the link may be written, and without control characters.
func OneLine(value string) string {
	var lines []string
	for line := range strings.Lines(value) {
		if words := strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || unicode.IsControl(r) }); len(words) > 0 {
			lines = append(lines, strings.Join(words, " "))
		}
	}
	return strings.Join(lines, ", ")
}

// Parse reads a policy. The error is of type config.Faults: all that is wrong, with
// line and column.
func Parse(b []byte) (*Policy, error) {
	if len(b) > MaxText {
		return nil, config.Faults{{Message: fmt.Sprintf("a policy can have at most %d bytes", MaxText)}}
	}
	var r reader
	if err := config.Decode(b, &r.text, r.read); err != nil {
		return nil, err
	}
	return &r.policy, nil
}

// reader makes a Policy of a text.
type reader struct {
	text
	policy Policy
	config.Faults
}

func (r *reader) read() config.Faults {
	r.policy = Policy{Name: r.Name, Description: r.Description, Priority: r.Priority, Match: r.Match, Values: map[string]string{}}
	r.CheckName("name", "policy", r.Name)
	r.take(config.CheckLabels("match.hosts", r.Match.Hosts))
	r.take(config.CheckLabels("match.groups", r.Match.Groups))
	r.settings()
	r.rpo()
	r.shutdownGrace()
	r.flush()
	r.detection()
	r.archive()
	r.retention()
	r.retentionLock()
	r.checks()
	return r.Faults
}

func (r *reader) settings() {
	values := r.policy.Values
	for key, value := range r.forHost() {
		if value != nil {
			values[key] = OneLine(*value)
		}
	}
	r.take(config.CheckSettings(values))
	var g config.Group
	for key, value := range values {
		if g.Set(key, value) == nil {
			values[key] = g.Values()[key]
		}
	}
	if (r.Redundancy.Data == nil) != (r.Redundancy.Parity == nil) {
		r.Add("redundancy", "needs both data and parity shard counts", "write, for example, {data: 2, parity: 1}")
	}
	if clients, said := values["nbd.clients"]; said && clients == "" {
		r.Add("nbd.clients", "is empty, which would turn TLS off", "list the certificate name of at least one NBD client, or remove the key")
	}
}

func (r *reader) retention() {
	if r.Retention == nil {
		return
	}
	keep, err := timeline.ParsePolicy(*r.Retention)
	if e, ok := errors.AsType[*redoubt.Error](err); ok {
		r.Add(KeyRetention, e.Err.Error(), e.Hint)
	} else if err != nil {
		r.Add(KeyRetention, err.Error(), "")
	}
	r.policy.Values[KeyRetention] = keep.String()
}

func (r *reader) retentionLock() {
	if r.RetentionLock == nil {
		return
	}
	period := r.RetentionLock.Std()
	if period != 0 && (period < time.Second || period > timeline.MaxSpan) {
		r.Add(KeyRetentionLock, timeline.FormatSpan(period)+" is out of range", "use a period such as 14d, or 0s for no lock")
	}
	r.policy.Values[KeyRetentionLock] = timeline.FormatSpan(period)
}

func (r *reader) checks() {
	if r.Checks == nil {
		return
	}
	if len(r.Checks) > maxChecks {
		r.Add(KeyChecks, fmt.Sprintf("the policy has too many recovery checks (%d)", len(r.Checks)), fmt.Sprintf("use at most %d checks", maxChecks))
	}
	var all []string
	for i, t := range r.Checks {
		key := fmt.Sprintf("checks[%d]", i)
		c := Check{Script: t.Script, At: or(t.At, "latest"), Every: or(t.Every, config.Duration(timeline.Day)).Std(), Hash: or(t.Hash, true)}
		r.CheckName(key+".script", "script", c.Script)
		if slices.ContainsFunc(r.policy.Checks, func(other Check) bool { return other.Script == c.Script }) {
			r.Add(key+".script", strconv.Quote(c.Script)+" is used twice", "")
		}
		if c.At != "latest" && c.At != "latest-app" && c.At != "latest-clean" {
			r.Add(key+".at", strconv.Quote(c.At)+" is not valid", "one of latest, latest-app, latest-clean")
		}
		if c.Every < time.Minute || c.Every > 365*timeline.Day {
			r.Add(key+".every", c.Every.String()+" is out of range", "use a value from 1m to 365d")
		}
		r.policy.Checks, all = append(r.policy.Checks, c), append(all, c.String())
	}
	r.policy.Values[KeyChecks] = strings.Join(all, ", ")
}

// take adds what a check of package config has found.
func (r *reader) take(err error) {
	faults, _ := errors.AsType[config.Faults](err)
	r.Faults = append(r.Faults, faults...)
}

func or[T any](said *T, otherwise T) T {
	if said == nil {
		return otherwise
	}
	return *said
}
