package events

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// Off is the destination that stops forwarding.
const Off = "off"

const (
	appName     = "redoubt"
	localSyslog = "/dev/log"
	sendTimeout = 10 * time.Second
	leaderPoll  = 2 * time.Second
	maxCA       = 32 << 10
	logAudit    = 13 // the syslog facility
	// maxSyslogMessage is below the 8,096 bytes at which rsyslog splits or cuts a message by default.
	maxSyslogMessage = 8000
)

// Forwarding is the site's syslog destination and its progress.
type Forwarding struct {
	To    string `json:"to"`
	CA    string `json:"ca,omitempty"` // PEM certificates to trust instead of the system's
	Sent  uint64 `json:"sent"`         // the last event that was sent
	Error string `json:"error,omitempty"`
}

var forwardingTable = document.Versioned[Forwarding](catalog.LogPrefix + "events-syslog")

// GetForwarding returns the setting. Its To is Off if there is none.
func GetForwarding(c *catalog.Catalog) (Forwarding, error) {
	f, err := forwardingTable.Value(c, Site)
	f.To = cmp.Or(f.To, Off)
	return f, err
}

// SetForwarding changes the destination. Events that the previous one has not received go to the new one.
// If ca is empty and the destination stays, so does its CA.
func SetForwarding(ctx context.Context, c Cluster, to, ca string, fromStart bool) error {
	if err := CheckDestination(to, ca); err != nil {
		return err
	}
	return c.Amend(ctx, func(cat *catalog.Catalog) (_ []catalog.Document, err error) {
		d := cat.Document(forwardingTable.Kind, Site)
		next := Forwarding{To: to, CA: ca, Sent: Head(cat).Seq}
		old, _ := forwardingTable.Decode(d) // A damaged setting is replaced.
		stays := old != nil && old.To == to
		if stays {
			next.CA = cmp.Or(ca, old.CA)
		}
		switch {
		case to == Off && len(d.Body) == 0, stays && next.CA == old.CA && !fromStart:
			return nil, nil
		case fromStart:
			next.Sent = 0
		case old != nil:
			next.Sent = old.Sent
		}
		if d.Body = nil; to != Off {
			d.Body, err = forwardingTable.Encode(&next)
		}
		return []catalog.Document{d}, err
	})
}

// CheckDestination returns an error unless events can be forwarded with these values.
func CheckDestination(to, ca string) error {
	network, _, err := parseDestination(to)
	if err != nil && to != Off {
		return err
	}
	if ca == "" {
		return nil
	}
	if network != "tls" || len(ca) > maxCA || !x509.NewCertPool().AppendCertsFromPEM([]byte(ca)) {
		return &redoubt.Error{Op: "forward events", Err: fmt.Errorf("cannot use the CA file: %w", redoubt.ErrInvalid),
			Hint: "it must have up to 32 KiB of certificates in PEM format, and the destination must use tls://"}
	}
	return nil
}

// Unencrypted reports whether a destination sends events over the network in clear.
func Unencrypted(to string) bool {
	network, addr, _ := parseDestination(to) // Off and invalid ones send nothing.
	host, _, _ := net.SplitHostPort(addr)
	local := host == "localhost" || net.ParseIP(host).IsLoopback()
	return (network == "tcp" || network == "udp") && !local
}

var defaultPorts = map[string]string{"udp": "514", "tcp": "514", "tls": "6514"}

func parseDestination(to string) (network, addr string, _ error) {
	if to == "local" {
		return "unixgram", localSyslog, nil
	}
	if u, err := url.Parse(to); err == nil && defaultPorts[u.Scheme] != "" && u.Hostname() != "" && to == u.Scheme+"://"+u.Host {
		port := cmp.Or(u.Port(), defaultPorts[u.Scheme])
		if n, err := strconv.ParseUint(port, 10, 16); err == nil && n > 0 {
			return u.Scheme, net.JoinHostPort(u.Hostname(), port), nil
		}
	}
	return "", "", &redoubt.Error{Op: "forward events", Err: fmt.Errorf("the destination is not a syslog address: %w", redoubt.ErrInvalid),
		Hint: "use tls://HOST[:PORT], tcp://HOST[:PORT], udp://HOST[:PORT], local or off"}
}

// Forward sends new events to syslog whenever this node leads, until ctx is done. Progress is
// committed after sending, so a failure can repeat events but not skip them.
func Forward(ctx context.Context, c Cluster, leads func() bool) {
	delay := backoff.Delay{Min: time.Second, Max: 30 * time.Second}
	for ctx.Err() == nil {
		var f Forwarding
		err := waitFor(ctx, c.Catalog(), func() bool {
			f, _ = GetForwarding(c.Catalog()) // GetEventForwarding reports a damaged setting.
			return f.To != Off && f.Sent < Head(c.Catalog()).Seq
		})
		switch {
		case err != nil:
		case !leads():
			_ = uptime.Sleep(ctx, leaderPoll) // The loop checks ctx.
		case forwardNext(ctx, c, f) != nil:
			_ = delay.Wait(ctx)
		default:
			delay.Reset()
		}
	}
}

func forwardNext(ctx context.Context, c Cluster, f Forwarding) error {
	r := Read(c.Catalog(), Query{After: f.Sent, Limit: MaxBatch})
	next := Forwarding{To: f.To, CA: f.CA, Sent: r.Cursor}
	failure := send(ctx, f, r.Events)
	if failure != nil {
		if next.Sent, next.Error = f.Sent, failure.Error(); f.Error != "" {
			return failure
		}
	}
	return cmp.Or(c.Amend(ctx, func(cat *catalog.Catalog) ([]catalog.Document, error) {
		return forwardingTable.Edit(cat, Site, func(now *Forwarding) *Forwarding {
			if now == nil || *now != f {
				return now
			}
			return &next
		})
	}), failure)
}

// send uses one connection for a batch. Syslog has no acknowledgement, but a TCP server closes its
// side only after it has read everything.
func send(ctx context.Context, f Forwarding, list []Event) error {
	network, addr, err := parseDestination(f.To)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	conn, err := dial(ctx, network, addr, f.CA)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	isStream := network == "tcp" || network == "tls"
	for i := range list {
		message, err := syslogMessage(&list[i], network == "unixgram")
		if err != nil {
			return err
		}
		if isStream {
			message = strconv.Itoa(len(message)) + " " + message // octet counting, as in RFC 5425 and RFC 6587
		}
		if _, err := io.WriteString(conn, message); err != nil {
			return err
		}
	}
	if !isStream {
		return nil
	}
	if err := conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, conn)
	return err
}

func dial(ctx context.Context, network, addr, ca string) (net.Conn, error) {
	if network != "tls" {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM([]byte(ca))
	}
	return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", addr)
}

// syslogMessage formats an event as RFC 5424 says, with its JSON as the text. The local socket
// gets the format of syslog(3), which is the only one that journald parses.
func syslogMessage(e *Event, local bool) (string, error) {
	severity := 6 // informational
	switch {
	case e.Kind == KindHealth && e.New == Critical:
		severity = 2
	case e.Kind == KindHealth && e.New == Warning, e.Outcome == Failed, e.Outcome == Denied:
		severity = 4
	}
	word := func(s string) string {
		return cmp.Or(strings.Map(func(r rune) rune {
			if r <= ' ' || r > '~' {
				return '_'
			}
			return r
		}, s), "-")
	}
	priority := 8*logAudit + severity
	header := fmt.Sprintf("<%d>1 %s %s %s - %s - ", priority, e.Time.Format("2006-01-02T15:04:05.000000Z"), word(e.Node), appName, word(e.Kind))
	if local {
		header = fmt.Sprintf("<%d>%s %s: ", priority, e.Time.Local().Format(time.Stamp), appName)
	}
	text, err := shortJSON(*e, maxSyslogMessage-len(header))
	return header + text, err
}

// shortJSON shortens the event's longest fields until its JSON fits limit, and marks it if it did.
func shortJSON(e Event, limit int) (string, error) {
	e.Codes = slices.Clone(e.Codes)
	texts := e.texts()
	fields := texts[:]
	for i := range e.Codes {
		fields = append(fields, &e.Codes[i])
	}
	for end := "}"; ; end = `,"truncated":true}` {
		line, err := JSONLine(e.Proto())
		text := strings.TrimSuffix(string(line), "}") + end
		longest := slices.MaxFunc(fields, func(a, b *string) int { return cmp.Compare(len(*a), len(*b)) })
		if err != nil || len(text) <= limit || len(*longest) < 16 {
			return text, err
		}
		*longest = clip(*longest, len(*longest)*3/4)
	}
}
