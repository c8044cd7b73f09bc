// Package inbox runs real mail and web servers on a loopback address, for tests of alerts.
package inbox

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"
)

// A Mode is what a server does with a message after it has read it.
type Mode int

// The modes.
const (
	Accept Mode = iota
	Fail
	Hang // until the mode is set again; the delivery then fails
)

// A Message is one attempt at a delivery.
type Message struct {
	ID       string // the webhook-id, or the first part of the Message-ID
	Header   http.Header
	Body     string
	Accepted bool
	To       []string // the recipients of a mail's envelope
	TLS      bool
	Hello    string // the argument of EHLO
	Method   string // of an HTTP request
}

// Options configure a server. The zero value has no encryption and no login.
type Options struct {
	TLS            string // "tls", or for mail also "starttls"
	User, Password string // A mail server requires them if they are set.
	MaxBytes       int    // Longer messages are refused; 0 is no limit.
	// Refuse returns the HTTP status or SMTP code with which to refuse a message, or 0.
	Refuse func(Message) int
	// RefuseRecipient does the same for a mail address.
	RefuseRecipient func(string) int
	RetryAfter      string // A web server sends it with each failure.
	Mechanism       string // A mail server offers it for login instead of PLAIN.
}

// An Inbox is a server with the messages that it has read. It is safe for concurrent use.
type Inbox struct {
	Addr string // HOST:PORT of a mail server, or the URL of a web server
	CA   string // the server's certificate, in PEM format

	o        Options
	mu       sync.Mutex
	changed  *sync.Cond
	mode     Mode
	settings int // counts the calls of Set
	messages []Message
}

func newInbox(o Options) *Inbox {
	in := &Inbox{o: o}
	in.changed = sync.NewCond(&in.mu)
	return in
}

// Set changes the mode, and ends the deliveries that hang.
func (in *Inbox) Set(m Mode) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.mode = m
	in.settings++
	in.changed.Broadcast()
}

// Attempts returns all messages, including those that were not accepted.
func (in *Inbox) Attempts() []Message {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.messages)
}

// Accepted returns the messages that were accepted.
func (in *Inbox) Accepted() []Message {
	return slices.DeleteFunc(in.Attempts(), func(m Message) bool { return !m.Accepted })
}

// receive returns 0 if it accepts the message, and otherwise the code to respond with.
func (in *Inbox) receive(m Message, failed, tooLarge int) (code int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	switch {
	case in.o.MaxBytes > 0 && len(m.Body) > in.o.MaxBytes:
		code = tooLarge
	case in.mode != Accept:
		code = failed
	case in.o.Refuse != nil:
		code = in.o.Refuse(m)
	}
	m.Accepted = code == 0
	in.messages = append(in.messages, m)
	for before := in.settings; in.mode == Hang && in.settings == before; {
		in.changed.Wait()
	}
	return code
}

// Web starts a web server. Like many real ones, it quotes the request when it fails.
func Web(t testing.TB, o Options) *Inbox {
	in := newInbox(o)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		status := http.StatusServiceUnavailable
		if err == nil {
			m := Message{ID: r.Header.Get("Webhook-Id"), Header: r.Header, Body: string(body), TLS: r.TLS != nil, Method: r.Method}
			status = in.receive(m, status, http.StatusRequestEntityTooLarge)
		}
		if status == 0 {
			return
		}
		if o.RetryAfter != "" {
			w.Header().Set("Retry-After", o.RetryAfter)
		}
		http.Error(w, r.RequestURI+" "+r.Header.Get("Authorization"), status)
	}))
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	if o.TLS == "" {
		s.Start()
	} else {
		s.StartTLS()
		in.CA = certificateOf(s)
	}
	t.Cleanup(func() { in.Set(Fail); s.Close() })
	in.Addr = s.URL
	return in
}

func certificateOf(s *httptest.Server) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
}

// Mail starts a mail server. It refuses recipients whose address starts with "gone@".
func Mail(t testing.TB, o Options) *Inbox {
	in := newInbox(o)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := smtp.NewServer(smtp.BackendFunc(func(c *smtp.Conn) (smtp.Session, error) { return &session{in: in, conn: c}, nil }))
	s.AllowInsecureAuth, s.ErrorLog = true, log.New(io.Discard, "", 0)
	if o.TLS != "" {
		web := httptest.NewTLSServer(nil) // Only its certificate for 127.0.0.1 is needed.
		web.Close()
		in.CA, s.TLSConfig = certificateOf(web), &tls.Config{Certificates: web.TLS.Certificates, MinVersion: tls.VersionTLS12}
	}
	if o.TLS == "tls" {
		l = tls.NewListener(l, s.TLSConfig)
	}
	go func() { _ = s.Serve(l) }() // It ends when the listener is closed.
	t.Cleanup(func() { in.Set(Fail); _, _ = s.Close(), l.Close() })
	in.Addr = l.Addr().String()
	return in
}

// A session implements smtp.AuthSession.
type session struct {
	in       *Inbox
	conn     *smtp.Conn
	loggedIn bool
	to       []string
}

func (s *session) Reset()                   { s.to = nil }
func (s *session) Logout() error            { return nil }
func (s *session) AuthMechanisms() []string { return []string{cmp.Or(s.in.o.Mechanism, sasl.Plain)} }

func (s *session) Auth(string) (sasl.Server, error) {
	return sasl.NewPlainServer(func(_, user, password string) error {
		if s.loggedIn = user == s.in.o.User && password == s.in.o.Password; !s.loggedIn {
			return &smtp.SMTPError{Code: 535, Message: "wrong password " + password}
		}
		return nil
	}), nil
}

func (s *session) Mail(string, *smtp.MailOptions) error {
	if s.in.o.User != "" && !s.loggedIn {
		return smtp.ErrAuthRequired
	}
	return nil
}

func (s *session) Rcpt(to string, _ *smtp.RcptOptions) error {
	if strings.HasPrefix(to, "gone@") {
		return &smtp.SMTPError{Code: 550, Message: "no such user"}
	}
	if refuse := s.in.o.RefuseRecipient; refuse != nil {
		if code := refuse(to); code != 0 {
			return &smtp.SMTPError{Code: code, Message: "mailbox unavailable"}
		}
	}
	s.to = append(s.to, to)
	return nil
}

func (s *session) Data(r io.Reader) error {
	raw, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	m, err := mail.ReadMessage(bytes.NewReader(raw))
	if err != nil {
		return err
	}
	body, err := io.ReadAll(m.Body)
	if err != nil {
		return err
	}
	id, _, _ := strings.Cut(strings.TrimPrefix(m.Header.Get("Message-Id"), "<"), "@")
	_, encrypted := s.conn.TLSConnectionState()
	if code := s.in.receive(Message{ID: id, Header: http.Header(m.Header), Body: string(body), To: s.to, TLS: encrypted, Hello: s.conn.Hostname()}, 451, 552); code != 0 {
		return &smtp.SMTPError{Code: code, Message: "not accepted"}
	}
	return nil
}
