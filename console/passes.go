package console

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Limits of sessions and invitations together.
const (
	maxPasses   = 4096
	maxPerName  = 32 // a further one ends the oldest
	clockLeeway = 5 * time.Minute
)

// pass is what a secret stands for: an invitation, or a session.
type pass struct {
	Person
	By      string    `json:"by"`                // who vouches for the person: an operator, or the identity provider
	Keys    string    `json:"keys,omitempty"`    // see passes.keys
	Browser string    `json:"browser,omitempty"` // that a session is bound to; empty: an invitation
	Address string    `json:"address,omitempty"` // from which the session began
	Issued  time.Time `json:"issued"`
	Expires time.Time `json:"expires"`
}

// passes are those of one node, and not in the catalog: people sign in to see why a site
// has no quorum.
type passes struct {
	file  string
	trust func() pki.Trust
	now   func() time.Time
	log   *slog.Logger

	mu sync.Mutex
	by map[string]pass // the digest of the secret
}

func openPasses(o Options) *passes {
	all := &passes{file: o.File, trust: o.Trust, now: o.Now, log: o.Logger, by: map[string]pass{}}
	all.load()
	return all
}

func digest(s string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(s))) }

// issue makes p valid for life, and returns its secret.
func (all *passes) issue(p *pass, life time.Duration) (secret string, err error) {
	p.Name = pki.FoldName(p.Name)
	if p.Keys, err = all.keys(*p); err != nil {
		return "", err
	}
	p.Issued = all.now().UTC()
	p.Expires = p.Issued.Add(life)

	all.mu.Lock()
	defer all.mu.Unlock()
	all.makeRoom(p.Person)
	if len(all.by) >= maxPasses {
		return "", &redoubt.Error{Op: "sign in", Object: p.Name, Err: fmt.Errorf("the limit of %d sessions and sign-in links is reached: %w", maxPasses, redoubt.ErrUnavailable),
			Hint: "end some sessions with `redoubt console sign-out NAME`, or run `redoubt console`, which does not count towards this limit"}
	}
	secret = rand.Text()
	all.by[digest(secret)] = *p
	all.save()
	return secret, nil
}

// makeRoom counts each role separately, because any operator may invite a viewer of any name.
func (all *passes) makeRoom(who Person) {
	var own []string
	for key, p := range all.by {
		if !all.valid(p) {
			delete(all.by, key)
		} else if p.Person == who {
			own = append(own, key)
		}
	}
	if len(own) >= maxPerName {
		delete(all.by, slices.MinFunc(own, func(a, b string) int { return all.by[a].Issued.Compare(all.by[b].Issued) }))
	}
}

// keys refuses a pass whose person, or who invited it, is revoked. What it returns changes
// when a new key revokes the old one of either.
func (all *passes) keys(p pass) (keys string, err error) {
	trust := all.trust()
	if trust.Lost != nil {
		return "", denied("sign in", "this node has lost its list of revoked certificates", "use the console of another node, or run `redoubt console` on this node")
	}
	for _, who := range []string{p.Person.String(), p.By} {
		key, revoked := trust.Revoked[who]
		if revoked && key == "" {
			return "", denied("sign in", "access for "+who+" has been revoked", "root on a node can lift the revocation by inviting that person with `redoubt console invite`")
		}
		keys += string(key)
	}
	return keys, nil
}

// valid refuses a pass from the future, too: a clock that was ahead prolongs none.
func (all *passes) valid(p pass) bool {
	now := all.now()
	keys, err := all.keys(p)
	current := now.Before(p.Expires) && p.Issued.Before(now.Add(clockLeeway))
	return err == nil && keys == p.Keys && current
}

// find returns the pass of a secret, if it is valid in this browser.
func (all *passes) find(secret, browser string) (pass, bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	p, ok := all.by[digest(secret)]
	return p, ok && p.Browser == browser && all.valid(p)
}

// has reports whether a person has a valid pass.
func (all *passes) has(who Person) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, p := range all.by {
		if p.Person == who && all.valid(p) {
			return true
		}
	}
	return false
}

// take ends the pass of a secret, and returns it to one caller if it was valid.
func (all *passes) take(secret string) (pass, bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	p, ok := all.by[digest(secret)]
	if ok {
		delete(all.by, digest(secret))
		all.save()
	}
	return p, ok && all.valid(p)
}

// idOf returns the public name of the pass with this digest.
func idOf(digest string) string { return redoubt.Clip(digest, 12) }

// list returns the valid passes by their IDs.
func (all *passes) list() map[string]pass {
	all.mu.Lock()
	defer all.mu.Unlock()
	valid := map[string]pass{}
	for key, p := range all.by {
		if all.valid(p) {
			valid[idOf(key)] = p
		}
	}
	return valid
}

// end ends the passes that match, and counts those that were valid.
func (all *passes) end(match func(id string, p pass) bool) (ended int) {
	all.mu.Lock()
	defer all.mu.Unlock()
	maps.DeleteFunc(all.by, func(key string, p pass) bool {
		matches := match(idOf(key), p)
		if matches && all.valid(p) {
			ended++
		}
		return matches
	})
	all.save()
	return ended
}
