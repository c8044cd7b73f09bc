package alert

import (
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net"
	"net/mail"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

const (
	kindEmail     = "email"
	kindWebhook   = "webhook"
	kindCommand   = "command"
	kindHeartbeat = "heartbeat"

	formatJSON    = "json"
	formatSlack   = "slack"
	formatNtfy    = "ntfy"
	formatTeams   = "teams"
	formatDiscord = "discord"

	tlsStart    = "starttls"
	tlsImplicit = "tls"
	tlsNone     = "none"

	allHosts = "all"
	noHosts  = "none"

	keyPrefix = "whsec_"

	maxRecipients = 32
	maxField      = 4 << 10
	maxCA         = 32 << 10
)

// A channel is one destination of messages. URL, Key and Password are secrets: see seal.go.
type channel struct {
	Name    string `json:"name"`
	Kind    string `json:"kind"`
	Level   string `json:"level"`
	Reports bool   `json:"reports,omitempty"`
	Hosts   string `json:"hosts"`
	// Revision counts how often the channel was set up again, even without a change.
	Revision int `json:"revision,omitempty"`
	// AutomaticHosts is set if the site chooses Hosts: see hosts.go.
	AutomaticHosts bool `json:"automatic_hosts,omitempty"`
	// Successor names the channel that has replaced this one: see replace.go.
	Successor string `json:"successor,omitempty"`

	Recipients []string `json:"recipients,omitempty"`
	SMTP       string   `json:"smtp,omitempty"`
	Sender     string   `json:"sender,omitempty"`
	TLS        string   `json:"tls,omitempty"`

	URL    string `json:"url,omitempty"`
	Format string `json:"style,omitempty"`
	Key    []byte `json:"key,omitempty"`

	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
	CA       string `json:"ca,omitempty"`

	Script string `json:"script,omitempty"`

	Sealed []byte `json:"sealed,omitempty"`
}

func invalid(hint, format string, v ...any) error {
	return &redoubt.Error{Op: "set up alerts", Err: fmt.Errorf("%s: %w", fmt.Sprintf(format, v...), redoubt.ErrInvalid), Hint: hint}
}

// newChannel checks a request and fills in the defaults, except for the signing key.
func newChannel(r *adminv1.PutAlertChannelRequest) (channel, error) {
	c := channel{User: r.GetUser(), Password: r.GetPassword(), CA: r.GetCa()}
	if err := checkFields(r); err != nil {
		return c, err
	}
	var err error
	switch {
	case len(r.GetRecipients()) > 0:
		err = c.setMail(r)
	case r.GetUrl() != "":
		err = c.setWebhook(r)
	case r.GetHeartbeatUrl() != "":
		err = c.setHeartbeat(r)
	default:
		c.Kind, c.Name, c.Script = kindCommand, kindCommand, r.GetScript()
		err = redoubt.ValidName("script", c.Script)
	}
	if err != nil {
		return c, err
	}
	c.Name, c.Reports = cmp.Or(r.GetName(), c.Name), c.Kind == kindEmail
	if r.Reports != nil {
		c.Reports = r.GetReports()
	}
	switch strings.ToLower(r.GetLevel()) {
	case "", "warning":
		c.Level = admin.HealthWarning
	case "critical":
		c.Level = admin.HealthCritical
	default:
		return c, invalid("use warning or critical", "%q is not a level of alerts", clip(r.GetLevel(), 40))
	}
	_, err = c.tlsConfig("")
	return c, cmp.Or(err, redoubt.ValidName("channel", c.Name), c.setHosts(r.GetHosts()))
}

// checkFields refuses values that are malformed for every kind of channel, or belong to another kind.
func checkFields(r *adminv1.PutAlertChannelRequest) error {
	isMail, isWebhook, isCommand := len(r.GetRecipients()) > 0, r.GetUrl() != "", r.GetScript() != ""
	if kinds := slices.DeleteFunc([]bool{isMail, isWebhook, isCommand, r.GetHeartbeatUrl() != ""}, func(set bool) bool { return !set }); len(kinds) != 1 {
		return invalid("set up each channel separately", "a channel needs exactly one of: mail recipients, a webhook URL, a script, a heartbeat URL")
	}
	for _, f := range []struct {
		name, value string
		applies     bool
	}{
		{"list of recipients", strings.Join(r.GetRecipients(), ""), true}, {"list of hosts", r.GetHosts(), true},
		{"mail server", r.GetSmtp(), isMail}, {"sender address", r.GetSender(), isMail}, {"TLS mode", r.GetTls(), isMail},
		{"URL", strings.TrimSpace(r.GetUrl() + r.GetHeartbeatUrl()), true}, {"format", r.GetFormat(), isWebhook}, {"signing key", strings.TrimSpace(r.GetKey()), isWebhook},
		{"user", r.GetUser(), !isCommand}, {"password", r.GetPassword(), !isCommand},
	} {
		switch {
		case f.value != "" && !f.applies:
			return invalid("leave it out", "this kind of channel has no %s", f.name)
		case len(f.value) > maxField:
			return invalid("see docs/reference/limits.md", "the %s is longer than %d bytes", f.name, maxField)
		case strings.ContainsFunc(f.value, unicode.IsControl):
			return invalid("give it as one line of text", "the %s contains a line break or another control character", f.name)
		}
	}
	switch {
	case r.GetCa() != "" && isCommand:
		return invalid("leave it out", "this kind of channel has no CA file")
	case len(r.GetCa()) > maxCA:
		return invalid("give only the CA that signed the server's certificate", "the CA file is longer than %d bytes", maxCA)
	case r.GetUser() != "" && r.GetPassword() == "":
		return invalid("add --password-file FILE", "the user has no password")
	}
	return nil
}

func (c *channel) setMail(r *adminv1.PutAlertChannelRequest) error {
	c.Kind, c.Name = kindEmail, kindEmail
	domain := ""
	for _, list := range r.GetRecipients() {
		addresses, err := mail.ParseAddressList(list)
		if err != nil || len(addresses) == 0 {
			return invalid("write it like ops@example.org", "%q is not a mail address", list)
		}
		for _, a := range addresses {
			c.Recipients = append(c.Recipients, a.String())
			domain = cmp.Or(domain, a.Address[strings.LastIndex(a.Address, "@"):])
		}
	}
	if len(c.Recipients) > maxRecipients {
		return invalid("use a mailing list", "a channel can have at most %d recipients", maxRecipients)
	}
	c.Sender = "redoubt" + domain
	if _, err := mail.ParseAddress(c.User); err == nil { // Providers accept only the account's own address.
		c.Sender = c.User
	}
	c.Sender = cmp.Or(r.GetSender(), c.Sender)
	if _, err := mail.ParseAddress(c.Sender); err != nil {
		return invalid("write it like redoubt@example.org", "the sender %q is not a mail address", c.Sender)
	}
	if c.Password != "" && c.User == "" {
		return invalid("add --user NAME", "the password has no user")
	}
	return c.setMailServer(r.GetSmtp(), r.GetTls())
}

func (c *channel) setMailServer(server, mode string) error {
	const hint = "use --smtp HOST or --smtp HOST:PORT"
	if server == "" {
		return invalid(hint, "the mail server is missing")
	}
	host, port, err := net.SplitHostPort(server)
	if err != nil {
		host, port = strings.Trim(server, "[]"), "25"
		if mode == tlsImplicit {
			port = "465"
		} else if c.User != "" {
			port = "587"
		}
	}
	ip := net.ParseIP(host)
	validHost := ip != nil || host != "" && !strings.ContainsAny(host, ":/@ ")
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || !validHost {
		return invalid(hint, "the mail server is not a host name with an optional port") // It may be a URL with a password.
	}
	local := host == "localhost" || ip.IsLoopback()
	anonymous := c.CA == "" && c.User == ""
	c.SMTP, c.TLS = net.JoinHostPort(host, port), mode
	switch {
	case mode == "" && port == "465":
		c.TLS = tlsImplicit
	case mode == "" && local && anonymous:
		c.TLS = tlsNone
	case mode == "":
		c.TLS = tlsStart
	case !slices.Contains([]string{tlsStart, tlsImplicit, tlsNone}, mode):
		return invalid("use starttls, tls or none", "%q is not a TLS mode", mode)
	case mode == tlsNone && c.Password != "" && !local:
		return invalid("use --tls starttls or --tls tls", "the password would cross the network unencrypted")
	}
	return nil
}

// setURL checks the URL, and moves its credentials to User and Password.
func (c *channel) setURL(address string) (*url.URL, error) {
	c.URL = strings.TrimSpace(address)
	u, err := url.Parse(c.URL)
	if err != nil || !slices.Contains([]string{"http", "https"}, u.Scheme) || u.Hostname() == "" { // err quotes the URL
		return nil, invalid("it must start with https:// or http://", "the %s's URL is not valid", c.Kind)
	}
	if u.User != nil {
		if c.Password != "" {
			return nil, invalid("remove one of them", "the %s has a password, and its URL has credentials too", c.Kind)
		}
		c.User = u.User.Username()
		if c.Password, _ = u.User.Password(); c.Password == "" {
			return nil, invalid("write USER:PASSWORD@HOST, or use --password-file for a token", "the %s's URL has a user without a password", c.Kind)
		}
		u.User = nil
		c.URL = u.String()
	}
	return u, nil
}

func (c *channel) setHeartbeat(r *adminv1.PutAlertChannelRequest) error {
	c.Kind, c.Name = kindHeartbeat, kindHeartbeat
	if r.GetLevel() != "" || r.GetReports() || cmp.Or(r.GetHosts(), noHosts) != noHosts {
		return invalid("leave out --level, --reports and --hosts", "a heartbeat carries no messages, and only the secondary site sends it")
	}
	_, err := c.setURL(r.GetHeartbeatUrl())
	return err
}

func (c *channel) setWebhook(r *adminv1.PutAlertChannelRequest) error {
	c.Kind = kindWebhook
	u, err := c.setURL(r.GetUrl())
	if err != nil {
		return err
	}
	switch c.Format = cmp.Or(r.GetFormat(), defaultFormat(u)); c.Format {
	case formatJSON:
		c.Name = kindWebhook
	case formatSlack, formatTeams, formatDiscord, formatNtfy:
		c.Name = c.Format
	default:
		return invalid("use json, slack, teams, discord or ntfy", "%q is not a webhook format", c.Format)
	}
	if key := strings.TrimSpace(r.GetKey()); key != "" {
		c.Key, err = base64.StdEncoding.DecodeString(strings.TrimPrefix(key, keyPrefix))
		if err != nil || len(c.Key) < 24 || len(c.Key) > 64 {
			return invalid("leave it out to have one generated", "the signing key is not %s followed by 24 to 64 bytes in base64", keyPrefix)
		}
	}
	return nil
}

// generateKey gives the channel a new signing key, and returns it as receivers expect it.
func (c *channel) generateKey() string {
	c.Key = make([]byte, 32)
	_, _ = rand.Read(c.Key) // It never fails.
	return keyPrefix + base64.StdEncoding.EncodeToString(c.Key)
}

func (c *channel) tlsConfig(server string) (*tls.Config, error) {
	config := &tls.Config{ServerName: server, MinVersion: tls.VersionTLS12}
	if c.CA != "" {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM([]byte(c.CA)) {
			return nil, invalid("it must contain -----BEGIN CERTIFICATE-----", "the CA file has no certificate in PEM format")
		}
	}
	return config, nil
}

// describe returns what viewers may know about the channel.
func (c *channel) describe() *adminv1.AlertChannel {
	out := &adminv1.AlertChannel{Name: c.Name, Kind: c.Kind, Format: c.Format, Destination: cmp.Or(c.origin(), c.Script), Level: c.Level, Reports: c.Reports, Hosts: c.Hosts,
		Settings: &adminv1.AlertChannelSettings{Recipients: c.Recipients, Smtp: c.SMTP, Sender: c.Sender, Tls: c.TLS, Stored: c.stored(), AutomaticHosts: c.AutomaticHosts}}
	if c.Kind == kindEmail {
		out.Settings.User = c.User
		var addresses []string
		for _, r := range c.Recipients {
			addresses = append(addresses, strings.TrimSuffix(r[strings.LastIndex(r, "<")+1:], ">"))
		}
		out.Destination = strings.Join(addresses, ", ") + " via " + c.SMTP
	}
	return out
}

// withoutSecrets removes the channel's secrets from a text that may quote a server's response.
func (c *channel) withoutSecrets(text string) string {
	secrets := []string{c.URL, c.Password}
	if u, err := url.Parse(c.URL); err == nil {
		secrets = append(secrets, u.RequestURI(), u.EscapedPath(), u.RawQuery)
	}
	for _, s := range secrets {
		if len(s) > 1 {
			text = strings.ReplaceAll(text, s, "[secret]")
		}
	}
	return text
}
