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
	Listen      string   `yaml:"listen"`      // HOST:PORT
	URL         string   `yaml:"url"`         // the one address under which browsers reach it
	Certificate string   `yaml:"certificate"` // PEM file; empty: the node's own
	Key         string   `yaml:"key"`         // PEM file
	Session     Duration `yaml:"session"`     // from the sign-in to its end
	Roaming     bool     `yaml:"roaming"`     // a session is not bound to the browser's IP address
	OIDC        *OIDC    `yaml:"oidc"`
}

// OIDC names an OpenID Connect provider, and which of its groups have which role.
type OIDC struct {
	Issuer           string   `yaml:"issuer"`
	ClientID         string   `yaml:"client_id"`
	ClientSecretFile string   `yaml:"client_secret_file"` // empty: a public client
	Scopes           []string `yaml:"scopes"`             // beside openid, profile and email
	NameClaim        string   `yaml:"name_claim"`
	GroupsClaim      string   `yaml:"groups_claim"`
	Operators        []string `yaml:"operators"`
	Keepers          []string `yaml:"keepers"`
	Viewers          []string `yaml:"viewers"`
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
		return nil, fmt.Errorf("not https://HOST[:PORT]: %w", redoubt.ErrInvalid)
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
		k.add("console", "is given, and this node is no master target", "the nodes of the secondary site serve the console")
	}
	k.hostPort("console.listen", c.Listen, false)
	if c.Listen == cfg.Listen || strings.HasSuffix(c.Listen, ":0") {
		k.add("console.listen", "needs a fixed port of its own", "such as 0.0.0.0:7443")
	}
	switch u, err := ParseOrigin(c.URL); {
	case c.URL == "": // it follows from listen
	case err != nil:
		k.add("console.url", strconv.Quote(c.URL)+" is not https://HOST[:PORT]", "the console has a host or a port of its own, and no path")
	case !private(u) || u.Scheme == "http" && c.TLS():
		k.add("console.url", strconv.Quote(c.URL)+" is not https", "plain HTTP is for a loopback address without a certificate")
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
		k.add("console.oidc.issuer", strconv.Quote(o.Issuer)+" is no https address", "as the provider's /.well-known/openid-configuration has it")
	}
	if o.ClientID == "" {
		k.add("console.oidc.client_id", "is missing", "register the console at the provider: docs/guides/console.md")
	}
	if o.ClientSecretFile != "" {
		k.path("console.oidc.client_secret_file", o.ClientSecretFile)
	}
	if len(o.Operators)+len(o.Keepers)+len(o.Viewers) == 0 {
		k.add("console.oidc", "gives no group a role", "list groups of the provider under operators, keepers or viewers")
	}
}
