package agent

import (
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
)

const (
	// DefaultSocket is where redoubt-share.socket listens.
	DefaultSocket = "/run/redoubt-share.sock"
	// TargetPrefix starts the name of each target. The agent touches no other targets.
	TargetPrefix = "iqn.2026-01.io.github.redoubt-dr:"

	// version changes when an agent that ignored a new field would do harm.
	version    = 1
	maxMessage = 8 << 20
	maxShares  = 1024
	maxWait    = time.Minute
)

// Share is a disk as the daemon wants it to be shared.
type Share struct {
	Target string `json:"target"` // TargetPrefix, then lower-case letters, digits, '.', '-' or ':'
	Serial string `json:"serial"` // 32 lower-case hex digits, of which the first 25 make the NAA identifier
	Socket string `json:"socket"` // the daemon's NBD socket
	Export string `json:"export"` // NAME@ERA
	Size   uint64 `json:"size"`   // in bytes; a larger one makes the agent enlarge the LUN
	// Portal is where the target listens. Its address may be 0.0.0.0 or ::.
	Portal       netip.AddrPort `json:"portal"`
	Initiators   []Initiator    `json:"initiators"`
	NoCHAP       bool           `json:"no_chap,omitempty"` // admit the initiators by name alone
	WriteThrough bool           `json:"write_through,omitempty"`
}

// Initiator is a computer that may log in. Its CHAP user name is Name, as Windows assumes.
type Initiator struct {
	Name   string `json:"name"`
	Secret Secret `json:"secret,omitempty"`
}

// Secret is a CHAP secret. Formatting or logging it does not reveal it, but JSON does.
type Secret string

// Format implements fmt.Formatter.
func (Secret) Format(f fmt.State, _ rune) { fmt.Fprint(f, "(secret)") }

// LogValue implements slog.LogValuer.
func (Secret) LogValue() slog.Value { return slog.StringValue("(secret)") }

// State is how far the agent has come with a share.
type State string

// The states of a share.
const (
	Starting State = "starting" // the latest settings are not in effect yet
	Ready    State = "ready"
	Failed   State = "failed"   // see Status.Error; the agent keeps trying
	Removing State = "removing" // no longer in the daemon's list, but not gone yet
)

// Status is what the agent reports about a share.
type Status struct {
	Target   string    `json:"target"`
	State    State     `json:"state"`
	Error    string    `json:"error,omitempty"`
	Hint     string    `json:"hint,omitempty"`
	Sessions []Session `json:"sessions,omitempty"`
	// Connections counts the agent's NBD connections to the export: 0, 1, or 2 after a restart of the agent.
	Connections int `json:"connections,omitempty"`
}

// Session is an initiator that is logged in.
type Session struct {
	Initiator string `json:"initiator"`
	Address   string `json:"address,omitempty"`
}

type request struct {
	Version int           `json:"version"`
	Owner   string        `json:"owner"`
	Shares  []Share       `json:"shares"`
	Wait    time.Duration `json:"wait"`
	Check   bool          `json:"check,omitempty"` // only load the kernel's modules
}

type response struct {
	Shares []Status `json:"shares"`
	Error  string   `json:"error,omitempty"` // the request was refused, and nothing has changed
	Hint   string   `json:"hint,omitempty"`
}

var (
	targetName    = regexp.MustCompile(`^` + regexp.QuoteMeta(TargetPrefix) + `[a-z0-9.:-]+$`)
	initiatorName = regexp.MustCompile(`^(iqn\.\d{4}-\d\d\.[a-z0-9][a-z0-9._:-]*|eui\.[0-9a-f]{16}|naa\.[0-9a-f]{16}([0-9a-f]{16})?)$`)
	serialNumber  = regexp.MustCompile(`^[0-9a-f]{32}$`)
	secretText    = regexp.MustCompile(`^[!-~]{12,255}$`)
)

const maxName = 223 // RFC 7143

func invalid(what, object, hint string) error {
	return &redoubt.Error{Op: "use " + what, Object: fmt.Sprintf("%.250q", object), Err: redoubt.ErrInvalid, Hint: hint}
}

// ValidInitiator checks an initiator's name, which must be in lower case. iSCSI ignores case.
func ValidInitiator(name string) error {
	if len(name) > maxName || !initiatorName.MatchString(name) {
		return invalid("initiator name", name, "an initiator's name looks like iqn.1991-05.com.microsoft:server1; on Windows, (Get-InitiatorPort).NodeAddress shows it")
	}
	return nil
}

// Valid checks a secret. Windows also refuses more than 16 characters.
func (s Secret) Valid() error {
	// LIO takes a value that starts with NULL for no secret.
	if !secretText.MatchString(string(s)) || strings.HasPrefix(string(s), "NULL") {
		return &redoubt.Error{Op: "check the CHAP secret", Err: redoubt.ErrInvalid, Hint: "a secret has 12 to 255 ASCII characters without spaces, and does not start with NULL"}
	}
	return nil
}

// Valid checks everything that the agent passes to the kernel.
func (s Share) Valid() error {
	name, era, _ := strings.Cut(s.Export, "@")
	switch {
	case len(s.Target) > maxName || !targetName.MatchString(s.Target):
		return invalid("target name", s.Target, "")
	case !serialNumber.MatchString(s.Serial):
		return invalid("serial number", s.Serial, "")
	case !filepath.IsAbs(s.Socket):
		return invalid("NBD socket", s.Socket, "")
	case name == "" || era == "" || len(s.Export) > 1024:
		return invalid("export name and generation", s.Export, "")
	case !s.Portal.IsValid() || s.Portal.Port() == 0 || s.Portal.Addr().Zone() != "":
		return invalid("portal", s.Portal.String(), "a portal is an IP address and a port, such as 192.0.2.1:3260")
	}
	seen := map[string]bool{}
	for _, i := range s.Initiators {
		if err := ValidInitiator(i.Name); err != nil {
			return err
		}
		if seen[i.Name] {
			return invalid("initiator name", i.Name, "name each initiator only once")
		}
		seen[i.Name] = true
		if err := i.Secret.Valid(); err != nil && !s.NoCHAP {
			return err
		}
	}
	return nil
}
