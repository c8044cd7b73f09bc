package alert

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/hook"
)

const (
	// attemptTimeout limits one attempt to deliver a message.
	attemptTimeout = 20 * time.Second
	maxError       = 400
)

// A Transport delivers messages from one daemon.
type Transport struct {
	Site    func() string // returns the name of the secondary site, which can change
	Sender  string        // the name of this daemon
	Scripts hook.Dir
	Dial    func(ctx context.Context, hostPort string) (net.Conn, error)
	Keys    Keys // nil unless the daemon is a node

	spare   atomic.Pointer[catalog.Catalog] // the documents of the node's watchdog
	timeout time.Duration                   // replaces attemptTimeout in tests
}

// A scope is what a failure applies to, and so decides what can still be sent.
type scope int

const (
	wholeChannel   scope = iota // Any other message would fail too.
	thisMessage                 // The receiver may accept other messages.
	someRecipients              // The mail server may accept other recipients.
)

// A failure is why a message did not reach all recipients. It contains no secret.
type failure struct {
	cause, hint string
	scope       scope
	permanent   bool          // The same attempt will fail again until a person changes something.
	slow        bool          // The failure may pass, but an early retry is unwelcome.
	retryAfter  time.Duration // how long the receiver has asked to be left alone

	// With someRecipients: those that have the message, and those that were refused for now. The
	// others were refused permanently.
	accepted, deferred []string
}

func (f *failure) Error() string { return f.cause }

// send makes one attempt to deliver a rendered message. It returns nil on success.
func (t *Transport) send(ctx context.Context, stored *channel, m *message) *failure {
	opened, err := t.open(*stored)
	if err != nil {
		return explain(err)
	}
	ch := &opened
	timeout := attemptTimeout
	if t.timeout > 0 {
		timeout = t.timeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	signed := *m
	signed.Text += fmt.Sprintf("\n\nSent by %s for the Redoubt site %s.\n", t.Sender, t.Site())
	switch ch.Kind {
	case kindEmail:
		err = t.sendMail(ctx, ch, &signed)
	case kindWebhook:
		err = t.post(ctx, ch, &signed)
	case kindCommand:
		err = t.run(ctx, ch, &signed)
	case kindHeartbeat:
		err = t.ping(ctx, ch)
	default:
		err = &failure{cause: "this version does not know channels of the kind " + ch.Kind, hint: "upgrade this daemon"}
	}
	if err == nil {
		return nil
	}
	f := explain(err)
	if ctx.Err() != nil && f.scope != someRecipients {
		f = &failure{cause: fmt.Sprintf("the delivery did not finish within %s", timeout), hint: "check that the receiver works, and that no firewall drops the connection", scope: f.scope}
		if ch.Kind == kindEmail {
			f.hint += "; a server that expects TLS from the start needs --tls tls"
		}
	}
	f.cause, f.hint = oneLine(ch.withoutSecrets(f.cause), maxError), oneLine(ch.withoutSecrets(f.hint), maxError)
	return f
}

// explain adds a hint to the errors that all kinds of channel share.
func explain(err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	f := &failure{cause: errtext.Describe(err), hint: redoubt.Hint(err)}
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		f.hint = "if the server's certificate is from a private CA, set the channel up again with --ca-file"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		f.hint = "use the name that the server's certificate has, and check that it has not expired"
	case errors.As(err, new(tls.RecordHeaderError)):
		f.hint = "the server does not expect TLS from the start on this port"
	case errors.As(err, new(*net.DNSError)):
		f.hint = "check the server's name"
	case errors.Is(err, syscall.ECONNREFUSED):
		f.hint = "check the server's address and port, and that the server is running"
	}
	return f
}

// payload returns the JSON that webhooks and commands receive.
func (t *Transport) payload(m *message, withItems bool) ([]byte, error) {
	type data struct {
		ID        string `json:"id"`
		Site      string `json:"site"`
		Sender    string `json:"sender"`
		Level     string `json:"level,omitempty"`
		Subject   string `json:"subject"`
		Text      string `json:"text"`
		Count     int    `json:"count"`
		Incidents []item `json:"incidents"`
	}
	d := data{m.ID, t.Site(), t.Sender, m.level(), m.Subject, m.Text, len(m.Items), []item{}}
	if withItems {
		d.Incidents = append(d.Incidents, m.Items...)
	} else {
		d.Text = clip(d.Text, maxChatText)
	}
	return json.Marshal(map[string]any{"type": m.Type, "timestamp": m.Time, "data": d})
}

// run passes the message to a script, never as arguments, which a script could mistake for options.
func (t *Transport) run(ctx context.Context, ch *channel, m *message) error {
	script, err := t.findScript(ch.Script)
	if err != nil {
		return err
	}
	input, err := t.payload(m, true)
	if err != nil {
		return err
	}
	_, err = script.Run(ctx, hook.Job{Input: input, Time: attemptTimeout, Grace: time.Second, Env: hook.Environ(
		"REDOUBT_ALERT_ID", m.ID, "REDOUBT_ALERT_TYPE", m.Type, "REDOUBT_ALERT_LEVEL", m.level(),
		"REDOUBT_ALERT_SUBJECT", m.Subject, "REDOUBT_ALERT_TEXT", clip(strings.TrimSpace(m.Text), 32<<10))})
	if err != nil { // An exit code does not tell whether the message was the cause.
		f := explain(err)
		f.scope = thisMessage
		return f
	}
	return nil
}

func (t *Transport) findScript(name string) (hook.Script, error) {
	if t.Scripts == "" {
		return hook.Script{}, &failure{cause: t.Sender + " has no script directory", hint: "set the key scripts in its redoubtd.yaml, and put the script there"}
	}
	return t.Scripts.Find(name)
}

// ScriptWarning says why this daemon could not run the script of a command channel, or returns "".
func (t *Transport) ScriptWarning(name string) string {
	if _, err := t.findScript(name); err != nil {
		f := explain(err)
		return f.cause + "; " + f.hint
	}
	return ""
}
