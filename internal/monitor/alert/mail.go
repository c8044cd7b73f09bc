package alert

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/textproto"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"
)

func (t *Transport) sendMail(ctx context.Context, ch *channel, m *message) error {
	msg, err := compose(ch, m)
	if err != nil {
		return err
	}
	host, _, err := net.SplitHostPort(ch.SMTP)
	if err != nil {
		return err
	}
	config, err := ch.tlsConfig(host)
	if err != nil {
		return err
	}
	// go-mail neither closes the connection after an error nor watches ctx once it is connected.
	raw, err := t.Dial(ctx, ch.SMTP)
	if err != nil {
		return err
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	conn := raw
	if ch.TLS == tlsImplicit {
		conn = tls.Client(raw, config)
	}
	session, err := smtp.NewClient(conn, host)
	if err == nil {
		hostname, _ := os.Hostname() // Without either of these, the address is used.
		hosts, _ := os.ReadFile("/etc/hosts")
		err = session.Hello(helloName(hostname, string(hosts), raw.LocalAddr().String()))
	}
	if err == nil && ch.TLS == tlsStart {
		if offered, _ := session.Extension("STARTTLS"); !offered {
			return &failure{cause: "the mail server does not offer STARTTLS", hint: "use another port, or --tls none to send without encryption", permanent: true}
		}
		err = session.StartTLS(config)
	}
	if err != nil {
		return refusal(wholeChannel, "the connection", "read the mail server's log", err)
	}
	if ch.User != "" {
		if err := logIn(session, ch, host); err != nil {
			return err
		}
	}
	return submit(session, ch, msg, m.skip)
}

var fullName = regexp.MustCompile(`^([A-Za-z0-9][A-Za-z0-9-]*\.)+[A-Za-z][A-Za-z0-9-]*$`)

// helloName returns the argument of EHLO, which RFC 5321 4.1.4 requires to be a full domain name or
// an address literal. It completes a short name from the hosts file, so that it never waits for DNS.
func helloName(hostname, hostsFile, localAddr string) string {
	candidates := []string{hostname}
	for line := range strings.Lines(hostsFile) {
		line, _, _ = strings.Cut(line, "#")
		if fields := strings.Fields(line); slices.Contains(fields, hostname) {
			candidates = append(candidates, fields[1:]...)
		}
	}
	for _, name := range candidates {
		if fullName.MatchString(name) && !strings.HasPrefix(name, "localhost") && !strings.HasSuffix(name, ".localdomain") {
			return name
		}
	}
	local, err := netip.ParseAddrPort(localAddr)
	if err != nil {
		return hostname
	}
	addr := local.Addr().Unmap().WithZone("")
	if addr.Is6() {
		return "[IPv6:" + addr.String() + "]"
	}
	return "[" + addr.String() + "]"
}

// logIn may send the password as it is: setMailServer has made sure that the connection is
// encrypted or local.
func logIn(session *smtp.Client, ch *channel, host string) error {
	const prefix = "cannot log in to the mail server: "
	_, list := session.Extension("AUTH")
	offered := strings.Fields(strings.ToUpper(list))
	if len(offered) == 0 {
		return &failure{cause: prefix + "it offers no login on this port", hint: "use port 587 or 465, or leave out --user", permanent: true}
	}
	for _, method := range []struct {
		name string
		auth smtp.Auth
	}{
		{"PLAIN", smtp.PlainAuth("", ch.User, ch.Password, host, true)},
		{"LOGIN", smtp.LoginAuth(ch.User, ch.Password, host, true)},
		{"SCRAM-SHA-256", smtp.ScramSHA256Auth(ch.User, ch.Password)},
		{"SCRAM-SHA-1", smtp.ScramSHA1Auth(ch.User, ch.Password)},
		{"CRAM-MD5", smtp.CRAMMD5Auth(ch.User, ch.Password)},
		{"NTLM", smtp.NTLMAuth(ch.User, ch.Password, "")},
	} {
		if !slices.Contains(offered, method.name) {
			continue
		}
		if err := session.Auth(method.auth); err != nil {
			return &failure{cause: prefix + err.Error(), permanent: replyCode(err) >= 500,
				hint: "check the user and the password; for Gmail and Microsoft 365, see docs/guides/alerts.md"}
		}
		return nil
	}
	return &failure{cause: prefix + "it offers only " + strings.Join(offered, ", "), permanent: true,
		hint: "Redoubt logs in with a password and does not support OAuth; send through a relay, as docs/guides/alerts.md describes"}
}

func compose(ch *channel, m *message) (*mail.Msg, error) {
	msg := mail.NewMsg(mail.WithNoDefaultUserAgent())
	if err := errors.Join(msg.From(ch.Sender), msg.To(ch.Recipients...)); err != nil {
		return nil, err
	}
	msg.Subject(m.Subject)
	msg.SetDateWithValue(m.Time)
	msg.SetMessageIDWithValue(m.ID + "@redoubt.invalid")
	msg.SetGenHeader("Auto-Submitted", "auto-generated")
	if len(m.Items) > 0 { // Mail clients show an incident's messages as one thread.
		msg.SetGenHeader(mail.HeaderReferences, "<"+m.Items[0].ID+"@redoubt.invalid>")
	}
	msg.SetBodyString(mail.TypeTextPlain, m.Text)
	if m.HTML != "" {
		msg.AddAlternativeString(mail.TypeTextHTML, m.HTML)
	}
	return msg, nil
}

// submit sends msg to the channel's recipients, except those in skip. Unlike go-mail's Send, it
// does not let one full or deleted mailbox keep the message from the others.
func submit(session *smtp.Client, ch *channel, msg *mail.Msg, skip []string) error {
	from, fromErr := msg.GetSender(false)
	addresses, err := msg.GetRecipients() // They are in the order of ch.Recipients.
	if err := errors.Join(fromErr, err); err != nil {
		return err
	}
	if err := session.Mail(from); err != nil {
		return refusal(wholeChannel, "the sender "+from, "set another with --from, or log in with --user", err)
	}
	var refused *failure
	var accepted, deferred []string
	for i, to := range ch.Recipients {
		if slices.Contains(skip, to) {
			continue
		}
		err := session.Rcpt(addresses[i])
		if err == nil {
			accepted = append(accepted, to)
			continue
		}
		refused = refusal(someRecipients, "the recipient "+addresses[i], "check the address, and that the server accepts this computer's name and relays its mail", err)
		if refused.scope == wholeChannel {
			return refused
		}
		if !refused.permanent || replyCode(err) == 552 { // RFC 5321 4.5.3.1.10 makes 552 temporary here.
			deferred = append(deferred, to)
		}
	}
	if len(accepted) > 0 {
		if err := transmit(session, msg); err != nil {
			return err
		}
	}
	_ = session.Quit() // The outcome is already known.
	if refused == nil {
		return nil
	}
	refused.accepted, refused.deferred, refused.slow, refused.permanent = accepted, deferred, true, len(deferred) == 0
	if refused.permanent && len(accepted)+len(skip) == 0 {
		refused.scope = wholeChannel
	}
	return refused
}

func transmit(session *smtp.Client, msg *mail.Msg) error {
	const hint = "read the mail server's log"
	w, err := session.Data()
	if err != nil { // The server has not seen the message yet.
		return refusal(wholeChannel, "to receive mail", hint, err)
	}
	if _, err = msg.WriteTo(w); err == nil {
		err = w.Close()
	}
	if err != nil {
		return refusal(thisMessage, "the message", hint, err)
	}
	return nil
}

// refusal describes an error reply about what s covers. Other errors apply to the whole channel.
func refusal(s scope, what, hint string, err error) *failure {
	reply, ok := errors.AsType[*textproto.Error](err)
	if !ok {
		return explain(err)
	}
	if reply.Code == 421 { // The server closes the connection.
		s = wholeChannel
	}
	return &failure{cause: fmt.Sprintf("the mail server refused %s: %d %s", what, reply.Code, reply.Msg), hint: hint, scope: s, permanent: reply.Code >= 500}
}

// replyCode returns the code of the server's reply, or 0 if err is not a reply.
func replyCode(err error) int {
	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		return reply.Code
	}
	return 0
}
