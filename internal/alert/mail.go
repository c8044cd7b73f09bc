package alert

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/textproto"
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
	conn, policy := raw, mail.NoTLS
	switch ch.TLS {
	case tlsImplicit:
		conn = tls.Client(raw, config)
	case tlsStart:
		policy = mail.TLSMandatory
	}
	options := []mail.Option{mail.WithTLSPolicy(policy), mail.WithTLSConfig(config), mail.WithTimeout(2 * attemptTimeout),
		mail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) { return conn, nil })}
	if ch.User != "" {
		// go-mail cannot tell that conn is encrypted. setMailServer has made sure that it is, or is local.
		options = append(options, mail.WithUsername(ch.User), mail.WithPassword(ch.Password), mail.WithOpportunisticSMTPAuth(
			mail.SMTPAuthPlainNoEnc, mail.SMTPAuthLoginNoEnc, mail.SMTPAuthSCRAMSHA256, mail.SMTPAuthSCRAMSHA1, mail.SMTPAuthCramMD5))
	}
	client, err := mail.NewClient(host, options...)
	if err != nil {
		return err
	}
	session, err := client.DialToSMTPClientWithContext(ctx)
	switch {
	case err == nil:
		return submit(session, msg)
	case strings.Contains(err.Error(), "does not support STARTTLS"):
		return &failure{cause: "the mail server does not offer STARTTLS", hint: "use another port, or --tls none to send without encryption"}
	case strings.Contains(err.Error(), "SMTP AUTH"):
		return &failure{cause: "cannot log in to the mail server: " + err.Error(), hint: "check the user and the password, and that this port expects them"}
	}
	return refusal("the connection", "read the mail server's log", err)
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

// submit sends msg. Unlike go-mail's Send, it does not let one deleted mailbox keep the message
// from the other recipients.
func submit(session *smtp.Client, msg *mail.Msg) error {
	from, fromErr := msg.GetSender(false)
	recipients, err := msg.GetRecipients()
	if err := errors.Join(fromErr, err); err != nil {
		return err
	}
	if err := session.Mail(from); err != nil {
		return refusal("the sender "+from, "set another with --from, or log in with --user", err)
	}
	var refused error
	accepted := false
	for _, to := range recipients {
		err := session.Rcpt(to)
		if err == nil {
			accepted = true
			continue
		}
		refused = refusal("the recipient "+to, "check the address, and that the server relays mail from this computer", err)
		if reply, ok := errors.AsType[*textproto.Error](err); !ok || reply.Code < 500 {
			return refused
		}
	}
	if !accepted {
		return refused
	}
	w, err := session.Data()
	if err == nil {
		_, err = msg.WriteTo(w)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		return refusal("the message", "read the mail server's log", err)
	}
	_ = session.Quit() // The server has accepted the message.
	if f, ok := errors.AsType[*failure](refused); ok {
		f.partial = true
	}
	return refused
}

// refusal describes an error reply of the server, and returns other errors as they are.
func refusal(what, hint string, err error) error {
	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		return &failure{cause: fmt.Sprintf("the mail server refused %s: %d %s", what, reply.Code, reply.Msg), hint: hint}
	}
	return err
}
