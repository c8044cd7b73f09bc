package config

import (
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// DefaultSession is how long a session of the console lasts.
const DefaultSession = Duration(2 * time.Hour)

// Console makes a master target serve the web console.
type Console struct {
	Listen      string   `yaml:"listen"`      // HOST:PORT of the console. It serves HTTPS, except on a loopback address without `certificate`.
	URL         string   `yaml:"url"`         // URL that browsers open, without a path. The default comes from `listen`, with the `advertise` host replacing 0.0.0.0.
	Certificate string   `yaml:"certificate"` // PEM file with the certificate chain, reloaded when it changes. If unset, the node's own is used.
	Key         string   `yaml:"key"`         // PEM file with the key of `certificate`.
	Session     Duration `yaml:"session"`     // Time after sign-in at which a session expires, 1m to 24h.
	Roaming     bool     `yaml:"roaming"`     // Keep a session valid when the browser's IP address changes.
	OIDC        *OIDC    `yaml:"oidc"`
}

// OIDC names an OpenID Connect provider, and which of its groups have which role.
type OIDC struct {
	Issuer           string   `yaml:"issuer"`             // URL of the OpenID Connect provider.
	ClientID         string   `yaml:"client_id"`          // The console's client ID at the provider.
	ClientSecretFile string   `yaml:"client_secret_file"` // File with the client secret, read at each sign-in. Leave it out for a public client.
	Scopes           []string `yaml:"scopes"`             // Scopes to request in addition to openid, profile and email.
	NameClaim        string   `yaml:"name_claim"`         // Claim with the user name under which actions are recorded.
	GroupsClaim      string   `yaml:"groups_claim"`       // Claim that lists a user's groups. Use dots for nested claims: realm_access.roles.
	Operators        []string `yaml:"operators"`          // Provider groups whose members get the role `operator`.
	Keepers          []string `yaml:"keepers"`            // Provider groups whose members get the role `keeper`, unless they are operators.
	Viewers          []string `yaml:"viewers"`            // Provider groups whose members get the role `viewer`, unless they have another role.
}

func (c *Console) preset() { c.Session = DefaultSession }

func (o *OIDC) preset() { o.NameClaim, o.GroupsClaim = "preferred_username", "groups" }

// TLS reports whether Listen speaks HTTPS: always, but on the loopback without a certificate.
func (c *Console) TLS() bool {
	host, _, _ := net.SplitHostPort(c.Listen)
	return c.Certificate != "" || !onLoopback(host)
}

func onLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

func (c *Console) derive(advertise string) {
	host, port, err := net.SplitHostPort(c.Listen)
	if c.URL != "" || err != nil {
		return
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host, _, _ = net.SplitHostPort(advertise)
	}
	scheme := "http://"
	if c.TLS() {
		scheme = "https://"
	}
	c.URL = scheme + net.JoinHostPort(host, port)
}

func (c *Console) defaults(advertise string) *Console {
	from := Console{Listen: c.Listen, Certificate: c.Certificate}
	from.derive(advertise)
	d := &Console{URL: from.URL}
	d.preset()
	if c.OIDC != nil {
		d.OIDC = &OIDC{}
		d.OIDC.preset()
	}
	return d
}

// ParseOrigin reads SCHEME://HOST[:PORT], and returns it as browsers write it.
func ParseOrigin(s string) (*url.URL, error) {
	u, err := url.Parse(strings.ToLower(s))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" ||
		!strings.EqualFold(strings.TrimSuffix(s, "/"), u.Scheme+"://"+u.Host) {
		return nil, fmt.Errorf("the URL is not of the form https://HOST[:PORT]: %w", redoubt.ErrInvalid)
	}
	usual := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
	return &url.URL{Scheme: u.Scheme, Host: strings.TrimSuffix(u.Host, usual)}, nil
}

// private reports whether what is sent to u stays unread on the network.
func private(u *url.URL) bool {
	return u.Scheme == "https" && u.Host != "" || u.Scheme == "http" && onLoopback(u.Hostname())
}

func (k *checker) console(cfg *Config) {
	c := cfg.Console
	if cfg.Target == nil {
		k.Add("console", "needs a target section", "only secondary nodes can serve the console")
	}
	k.hostPort("console.listen", c.Listen, false)
	if c.Listen == cfg.Listen || strings.HasSuffix(c.Listen, ":0") {
		k.Add("console.listen", "the console needs a fixed port that differs from the daemon's listen port", "use an address such as 0.0.0.0:7443")
	}
	switch u, err := ParseOrigin(c.URL); {
	case c.URL == "": // it follows from listen
	case err != nil:
		k.Add("console.url", strconv.Quote(c.URL)+" is not of the form https://HOST[:PORT]", "give the console its own host name or port; the URL cannot have a path")
	case !private(u) || u.Scheme == "http" && c.TLS():
		k.Add("console.url", strconv.Quote(c.URL)+" is not an https URL", "plain HTTP is allowed only on a loopback address without a certificate")
	}
	if c.Certificate != "" || c.Key != "" {
		k.path("console.certificate", c.Certificate)
		k.path("console.key", c.Key)
	}
	k.duration("console.session", c.Session, Duration(time.Minute), Duration(24*time.Hour))
	if c.OIDC != nil {
		k.oidc(c.OIDC)
	}
}

func (k *checker) oidc(o *OIDC) {
	if u, err := url.Parse(o.Issuer); err != nil || !private(u) {
		k.Add("console.oidc.issuer", strconv.Quote(o.Issuer)+" is not an https URL", "use the issuer from the provider's /.well-known/openid-configuration")
	}
	if o.ClientID == "" {
		k.Add("console.oidc.client_id", "is missing", "register the console with the provider; see docs/guides/console.md")
	}
	if o.ClientSecretFile != "" {
		k.path("console.oidc.client_secret_file", o.ClientSecretFile)
	}
	if len(o.Operators)+len(o.Keepers)+len(o.Viewers) == 0 {
		k.Add("console.oidc", "does not give a role to any user group", "list the identity provider's user groups under operators, keepers or viewers")
	}
}
