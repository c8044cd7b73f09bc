package enrol

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base32"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/version"
)

// Token is what a host needs to join.
type Token struct {
	Role      pki.Role
	Nodes     []string
	Authority pki.Fingerprint
	Secret    string
	// Mistyped says that the text that was parsed fails its checksum. That is no reason to refuse it,
	// because the tokens of version 0.4.0 and older have none, and a site keeps them for up to a year.
	Mistyped bool
}

// A secret ends with a checksum of the token's text. The site takes it for part of the secret.
const (
	secretLen   = 26
	checksumLen = 3
)

// checksum returns what the secret should end with.
func (t Token) checksum() string {
	t.Secret = t.Secret[:secretLen-checksumLen]
	sum := sha256.Sum256([]byte(t.String()))
	return base32.StdEncoding.EncodeToString(sum[:])[:checksumLen]
}

// The parts of fixed length come last: a token that was cut off does not match.
var tokenText = regexp.MustCompile(`^redoubt1/([a-z]+)/([][\w.:,-]+)/([0-9a-f]{32})/([A-Z2-7]{26})$`)

// String returns the text that ParseToken reads.
func (t Token) String() string {
	return strings.Join([]string{"redoubt1", string(t.Role), strings.Join(t.Nodes, ","), string(t.Authority), t.Secret}, "/")
}

// ParseToken reads a token, also one that a mail or an editor has quoted or broken into lines.
func ParseToken(s string) (Token, error) {
	t, err := splitToken(s)
	if err != nil {
		return t, err
	}
	if t.Role == RoleRescue {
		return Token{}, refuse("read token", "", redoubt.ErrInvalid, "enter it at the console of the image that redoubt server rescue-image builds", "the token is for a rescue system")
	}
	t.Role, err = pki.ParseRole(string(t.Role))
	return t, err
}

func splitToken(s string) (Token, error) {
	m := tokenText.FindStringSubmatch(strings.Trim(strings.Join(strings.Fields(s), ""), "\ufeff'\""))
	if m == nil {
		return Token{}, refuse("read token", "", redoubt.ErrInvalid, "copy the whole token, starting with redoubt1/; to create a token, run `redoubt token create` on a secondary node", "the token is incomplete or mistyped")
	}
	t := Token{Role: pki.Role(m[1]), Nodes: strings.Split(m[2], ","), Authority: pki.Fingerprint(m[3]), Secret: m[4]}
	t.Mistyped = !strings.HasSuffix(t.Secret, t.checksum())
	return t, nil
}

// Grant is what the site remembers of a token: all but its secret.
type Grant struct {
	Hash     string            `json:"hash"`   // SHA-256 of the secret, in hex
	Signer   pki.Fingerprint   `json:"signer"` // it ends with this authority
	Role     pki.Role          `json:"role"`
	Name     string            `json:"name,omitempty"` // the one name that it gives, also if another key has it
	Approved bool              `json:"approved,omitempty"`
	Labels   map[string]string `json:"labels,omitempty"`
	Uses     int               `json:"uses"`
	Used     int               `json:"used"`
	LastUsed time.Time         `json:"last_used,omitzero"`
	Ends     time.Time         `json:"ends"`
	By       string            `json:"by"`
	Release  string            `json:"release,omitempty"` // of the node that created it; empty up to 0.6.0
}

// ID names the token in lists.
func (g Grant) ID() string { return g.Hash[:12] }

// Usable reports whether the token is neither used up nor expired.
func (g Grant) Usable(now time.Time) bool { return g.Used < g.Uses && !now.After(g.Ends) }

func hashSecret(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

const (
	maxUses = 10000
	// maxTokens limits the usable tokens. As many that are used up or expired are remembered.
	maxTokens = 1000
	// keepEnded is for how long a token that has expired is refused as such, and not as unknown.
	keepEnded = 30 * 24 * time.Hour
)

// CreateToken makes a token that grants g for so long. Hash, Signer, Used and Ends are set here.
func (r *Registrar) CreateToken(ctx context.Context, g Grant, life time.Duration) (Token, Grant, error) {
	const op = "create token"
	if g.Name != "" {
		err := redoubt.ValidName("name", g.Name)
		if g.Role.IsPerson() {
			g.Name = pki.FoldName(g.Name)
			err = pki.Identity{Role: g.Role, Name: g.Name}.Validate()
		}
		if err != nil {
			return Token{}, g, err
		}
		g.Approved = true
	}
	if g.Uses < 1 || g.Uses > maxUses || g.Name != "" && g.Uses > 1 || life <= 0 || life > Life {
		return Token{}, g, refuse(op, "", redoubt.ErrInvalid, "", "a token must expire within a year and allow 1 to %d uses; a token created with --name allows only one use", maxUses)
	}
	token, random := Token{Role: g.Role}, rand.Text()[:secretLen-checksumLen]
	g.Used, g.Ends, g.Release = 0, r.cred.Now().Add(life), version.Current().String()
	err := r.amend(ctx, func(b *book) error {
		s, err := r.signer(b.site.Trust)
		if err != nil {
			return err
		}
		if token.Nodes, token.Authority = b.site.Nodes, b.site.Signer; len(token.Nodes) == 0 {
			return refuse(op, "", redoubt.ErrUnavailable, "try again", "the secondary site is still being created")
		}
		token.Secret = random
		token.Secret += token.checksum()
		g.Hash = hashSecret(token.Secret)
		if g.Name != "" {
			if err := r.mayGiveName(b, g.By, pki.Identity{Role: g.Role, Name: g.Name}); err != nil {
				return err
			}
		}
		role := g.Role
		if role == RoleRescue {
			h, err := b.checkRescueGrant(g, life)
			if err != nil {
				return err
			}
			role, g.Name = h.Role, h.Name
		}
		if b.pruneTokens() >= maxTokens {
			return refuse(op, "", redoubt.ErrState, "delete some tokens (redoubt token list, redoubt token remove ID); with --uses one token serves many hosts",
				"the site has %d usable tokens, which is the limit", maxTokens)
		}
		g.Signer = b.site.Signer
		put(b, tokenTable, g.ID(), &g)
		return s.MayIssue(role, b.now)
	})
	return token, g, err
}

// pruneTokens forgets old tokens that can no longer be used, and counts those that can.
func (b *book) pruneTokens() (usable int) {
	tokens := all(b, tokenTable)
	slices.SortFunc(tokens, func(x, y Grant) int { return y.Ends.Compare(x.Ends) })
	remembered := 0
	for _, g := range tokens {
		switch {
		case g.Usable(b.now):
			usable++
		case remembered < maxTokens && b.now.Sub(g.Ends) <= keepEnded:
			remembered++
		default:
			put(b, tokenTable, g.ID(), nil)
		}
	}
	return usable
}

// Tokens lists them, also those that have ended.
func (r *Registrar) Tokens(ctx context.Context) (out []Grant, err error) {
	err = r.amend(ctx, func(b *book) error {
		out = all(b, tokenTable)
		return nil
	})
	return out, err
}

// DeleteToken ends a token. Hosts that have joined by it stay.
func (r *Registrar) DeleteToken(ctx context.Context, id string) error {
	return r.amend(ctx, func(b *book) error {
		if _, ok := get(b, tokenTable, id); !ok {
			return refuse("delete token", id, redoubt.ErrNotFound, "run `redoubt token list` to see the token IDs", "no token has this ID")
		}
		put(b, tokenTable, id, nil)
		return nil
	})
}

// redeem uses a token once.
func (b *book) redeem(secret string, role pki.Role) (Grant, error) {
	shown := Grant{Hash: hashSecret(secret)}
	g, ok := get(b, tokenTable, shown.ID())
	no := func(why string, v ...any) (Grant, error) {
		return g, refuse("use token", shown.ID(), redoubt.ErrDenied, "create a new token on a secondary node: redoubt token create --role "+string(role), why, v...)
	}
	makersKey, makerRevoked := b.site.Revoked[g.By]
	switch {
	case !ok || subtle.ConstantTimeCompare([]byte(g.Hash), []byte(shown.Hash)) != 1:
		return no("this site does not know the token: it was deleted or mistyped, or its creator was revoked")
	case makerRevoked && makersKey == "": // by an earlier version, which left the tokens
		return no("the token's creator %s is revoked", g.By)
	case g.Signer != b.site.Signer:
		return no("the site has replaced its CA since the token was created")
	case g.Role != role:
		return no("the token is for the role %s, not %s", g.Role, role)
	case b.now.After(g.Ends):
		return no("the token expired at %s", g.Ends.UTC().Format(time.RFC3339))
	case g.Used >= g.Uses:
		return no("the token is used up (%d of %d uses)", g.Used, g.Uses)
	}
	g.Used, g.LastUsed = g.Used+1, b.now
	put(b, tokenTable, g.ID(), &g)
	return g, nil
}
