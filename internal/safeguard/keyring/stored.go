package keyring

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

var (
	ringTable = document.Versioned[stored]("keyring" + catalog.SecretSuffix)
	// nodeTable has each node's public key, by the node's name. Nothing in it is secret.
	nodeTable  = document.Versioned[secret.Recipient]("node-key")
	copyFormat = jsonfile.Format{Name: "redoubt-keyring", Version: 1}
)

const (
	ringName  = "site"
	copyName  = "keyring" // in the node's data directory
	sealLabel = "key ring"
)

// stored is the ring as the catalog and the nodes' copies hold it. It is never modified in place.
type stored struct {
	Encrypt  bool                       `json:"encrypt"` // new data is encrypted
	IDs      []secret.KeyID             `json:"ids"`     // of the site keys, the newest last
	Sealed   []byte                     `json:"sealed"`  // the contents, under the newest key
	Nodes    map[redoubt.NodeID]Wrapped `json:"nodes"`
	Recovery Wrapped                    `json:"recovery"`
	Pending  Wrapped                    `json:"pending,omitzero"`
	Created  time.Time                  `json:"created"`           // of the recovery key
	Verified time.Time                  `json:"verified,omitzero"` // when it was last proven
}

// nodeCopy is the content of a node's own file.
type nodeCopy struct {
	Cluster string  `json:"cluster"` // the identity of the cluster that had this ring
	Ring    *stored `json:"ring"`
}

// Wrapped is the newest site key, wrapped for the identity with this public key.
type Wrapped struct {
	Public string `json:"public"`
	File   []byte `json:"file"`
}

// Fingerprint names the identity for people.
func (w Wrapped) Fingerprint() string { return secret.Recipient{Public: w.Public}.Fingerprint() }

// contents is the secret part of the ring.
type contents struct {
	Keys     []secret.Key     `json:"keys"` // in the order of IDs
	Recovery secret.Recipient `json:"recovery"`
	Pending  secret.Recipient `json:"pending,omitzero"`
}

// opened is a ring with its secrets. It has at least one key.
type opened struct {
	stored
	secrets contents
}

func (s *stored) newest() secret.KeyID {
	if s == nil || len(s.IDs) == 0 {
		return 0
	}
	return s.IDs[len(s.IDs)-1]
}

// lists reports whether the ring has this site key. s may be nil.
func (s *stored) lists(id secret.KeyID) bool { return s != nil && slices.Contains(s.IDs, id) }

// covers reports whether s may replace old. Either may be nil.
func (s *stored) covers(old *stored) bool {
	if s == nil || old == nil {
		return old == nil
	}
	lost := slices.ContainsFunc(old.IDs, func(id secret.KeyID) bool { return !s.lists(id) })
	return !lost && (s.Encrypt || !old.Encrypt)
}

// unwrap opens the ring with a node's identity or a recovery key.
func (s *stored) unwrap(id secret.Identity) (*opened, error) {
	wraps := []Wrapped{s.Recovery, s.Pending}
	for _, w := range s.Nodes {
		wraps = append(wraps, w)
	}
	key, err := Unwrap(id, wraps...)
	if err != nil {
		return nil, err
	}
	return s.open(key)
}

// Unwrap returns the site key from the wrapped form that is meant for id, or secret.ErrWrongKey.
func Unwrap(id secret.Identity, wraps ...Wrapped) (secret.Key, error) {
	public := id.Recipient().Public
	for _, w := range wraps {
		if w.Public == public {
			return id.Unwrap(w.File)
		}
	}
	return secret.Key{}, secret.ErrWrongKey
}

// open opens the ring with its newest key.
func (s *stored) open(key secret.Key) (*opened, error) {
	b, err := key.Derive(sealLabel).Open(s.Sealed, sealLabel)
	if err != nil {
		return nil, err
	}
	o := &opened{stored: *s}
	err = json.Unmarshal(b, &o.secrets)
	listed := slices.EqualFunc(s.IDs, o.secrets.Keys, func(id secret.KeyID, k secret.Key) bool { return id == k.ID() })
	if err != nil || !listed || s.newest() != key.ID() {
		return nil, fmt.Errorf("the key ring does not hold the keys that it lists: %w", redoubt.ErrCorrupt)
	}
	return o, nil
}

// withKeys returns a copy of the ring that has these keys instead. It still has to be sealed.
func (o opened) withKeys(keys []secret.Key) *opened {
	o.secrets.Keys, o.IDs = keys, nil
	for _, k := range keys {
		o.IDs = append(o.IDs, k.ID())
	}
	return &o
}

// seal returns the ring's document, wrapped for the recovery keys and for the members of c.
func (o *opened) seal(c *catalog.Catalog) (catalog.Document, error) {
	d, s, key := c.Document(ringTable.Kind, ringName), o.stored, o.secrets.Keys[len(o.IDs)-1]
	b, err := json.Marshal(o.secrets)
	if err != nil {
		return d, err
	}
	s.Sealed, s.Pending, s.Nodes = key.Derive(sealLabel).Seal(b, sealLabel), Wrapped{}, map[redoubt.NodeID]Wrapped{}
	wrap := func(r secret.Recipient) (Wrapped, error) {
		file, err := r.Wrap(key)
		return Wrapped{r.Public, file}, err
	}
	for node, r := range published(c) {
		s.Nodes[node], _ = wrap(r) // a node with an invalid public key must not block the others
	}
	if s.Recovery, err = wrap(o.secrets.Recovery); err == nil && o.secrets.Pending.Public != "" {
		s.Pending, err = wrap(o.secrets.Pending)
	}
	if err != nil {
		return d, fmt.Errorf("the public half of the recovery key is malformed: %w", redoubt.ErrInvalid)
	}
	d.Body, err = ringTable.Encode(&s)
	return d, err
}

// published returns the public keys of the members that have published one.
func published(c *catalog.Catalog) map[redoubt.NodeID]secret.Recipient {
	all := map[redoubt.NodeID]secret.Recipient{}
	for _, n := range c.Nodes() {
		// A node replaces its own document if it cannot be decoded.
		if r, _ := nodeTable.Get(c, string(n.ID)); r != nil && n.State.Member() {
			all[n.ID] = *r
		}
	}
	return all
}

// siteKey returns the key of a generation. o may be nil.
func (o *opened) siteKey(id secret.KeyID) (secret.Key, error) {
	if o != nil {
		if i := slices.Index(o.IDs, id); i >= 0 {
			return o.secrets.Keys[i], nil
		}
	}
	return secret.Key{}, errNoKey(id)
}

// Key implements secret.GroupKeys.
func (o *opened) Key(group string, id secret.KeyID) (secret.Key, error) {
	key, err := o.siteKey(id)
	if err != nil {
		return key, err
	}
	return key.Derive("group " + group), nil
}

// CurrentKey implements secret.GroupKeys.
func (o *opened) CurrentKey(group string) (secret.KeyID, secret.Key, error) {
	key, err := o.Key(group, o.newest())
	return o.newest(), key, err
}

// RecoverHint says how a node that lacks keys gets them.
const RecoverHint = "a node gets the keys from any running node that has them; if none has, restore a node's key file and restart it, or run: redoubt key verify --key FILE"

func errNoKey(id secret.KeyID) error {
	return &redoubt.Error{Op: "get key", Object: id.String(), Err: secret.ErrNoKey, Hint: RecoverHint}
}
