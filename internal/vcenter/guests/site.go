// Package guests keeps a site's connection to vCenter, and its record of which protected servers are
// VMware guests.
//
// Both are documents of the catalog, so any node can act on a VM. The leader compares the records with
// vCenter's inventory from time to time, and so they are at hand when the VM or vCenter is lost.
// docs/internals/formats/vcenter.md describes the documents.
package guests

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// single is the name of a document that is the only one of its kind.
const single = "site"

var (
	settingsTable = document.Versioned[Settings]("vcenter" + catalog.SecretSuffix)
	problemTable  = document.Versioned[problem]("vcenter-problem")
	recordTable   = document.Versioned[Record]("vcenter-vm")
)

// Cluster is the part of *cluster.Node that a Site uses.
type Cluster interface {
	Catalog() *catalog.Catalog
	Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error
	IsLeader() bool
}

// Keys is the part of *keyring.Ring that a Site uses.
type Keys interface {
	Seal(message []byte, label string) ([]byte, error)
	Open(sealed []byte, label string) ([]byte, error)
}

// API has the operations of a vcenter.Client.
type API interface {
	Check(context.Context) (vcenter.About, error)
	Inventory(context.Context) (vcenter.Inventory, error)
	Describe(context.Context, vcenter.Ref) (vcenter.Description, error)
	PowerOff(context.Context, vcenter.Ref) ([]vcenter.Change, error)
	PowerOn(context.Context, vcenter.Ref) ([]vcenter.Change, error)
	BootImage(ctx context.Context, vm vcenter.Ref, file string) ([]vcenter.Change, error)
	RestoreBoot(context.Context, vcenter.Ref, vcenter.Boot) ([]vcenter.Change, error)
	Create(ctx context.Context, hardware vcenter.Hardware, key string) (vcenter.Ref, []vcenter.Change, error)
	CheckCreate(context.Context, vcenter.Hardware, string) error
}

// A Site is one node's access to vCenter. Set its exported fields before using it. It is safe for
// concurrent use.
type Site struct {
	Cluster Cluster
	Keys    Keys
	API     func(vcenter.Connection) API
	Record  func(events.Event)
	Logger  *slog.Logger

	logins     logins
	listing    waitlock.Mutex // One list at a time bounds the load that viewers can put on vCenter.
	refreshing waitlock.Mutex
	last       pass      // guarded by refreshing
	next       time.Time // of the next full refresh; guarded by refreshing
}

// Settings say how the site reaches vCenter.
type Settings struct {
	Address     string    `json:"address"`
	User        string    `json:"user"`
	Fingerprint string    `json:"fingerprint,omitempty"`
	CA          string    `json:"ca,omitempty"`
	Sealed      []byte    `json:"sealed"` // the password
	Product     string    `json:"product"`
	Connected   time.Time `json:"connected"`
}

// label binds the sealed password to its destination, so that it cannot be sent to another one.
func (s *Settings) label() string {
	return fmt.Sprintf("vcenter password %q %q %q %q", s.Address, s.User, s.Fingerprint, s.CA)
}

// Settings returns nil if the site is not connected.
func (s *Site) Settings() (*Settings, error) { return settingsTable.Get(s.Cluster.Catalog(), single) }

// Connect tries to log in, and then stores the connection. It refuses a user who lacks any of
// vcenter.Privileges, unless allowMissing is set.
func (s *Site) Connect(ctx context.Context, c vcenter.Connection, allowMissing bool) (about vcenter.About, err error) {
	const op = "connect to vCenter"
	if c, err = Canonical(c); err != nil {
		return about, err
	}
	settings := Settings{Address: c.Address, User: c.User, Fingerprint: c.Fingerprint, CA: c.CA, Connected: time.Now().UTC()}
	if settings.Sealed, err = s.Keys.Seal([]byte(c.Password), settings.label()); err != nil {
		return about, err
	}
	if err := effect.Permit(ctx, !s.connectedWith(c)); err != nil { // before the address is contacted
		return about, err
	}
	if about, err = s.API(c).Check(ctx); err != nil {
		return about, err
	}
	if len(about.Missing) > 0 && !allowMissing {
		return about, &redoubt.Error{Op: op, Object: c.Address,
			Err:  &vcenter.Failure{Cause: vcenter.ErrPrivilege, Message: c.User + " lacks the privileges " + strings.Join(about.Missing, ", ")},
			Hint: "add them to the user's role in vCenter, or connect with --allow-missing-privileges if the site need not control VMs"}
	}
	settings.Product = about.Product + " " + about.Version
	var changed bool // The time is renewed in any case, which permits new attempts to log in.
	err = s.Cluster.Amend(effect.Ignore(ctx), func(cat *catalog.Catalog) ([]catalog.Document, error) {
		docs, err := replaceSettings(cat, &settings)
		changed = !s.connectedWith(c)
		return docs, cmp.Or(err, effect.Permit(ctx, changed))
	})
	effect.Note(ctx, changed)
	return about, err
}

// connectedWith reports whether c is the stored connection.
func (s *Site) connectedWith(c vcenter.Connection) bool {
	old, err := s.Export(true)
	return err == nil && c == old
}

// Export returns the stored connection, which is the zero value if there is none.
func (s *Site) Export(withPassword bool) (c vcenter.Connection, _ error) {
	stored, err := s.Settings()
	if stored == nil {
		return c, err
	}
	var password []byte
	if withPassword {
		password, err = s.Keys.Open(stored.Sealed, stored.label())
	}
	return vcenter.Connection{Address: stored.Address, User: stored.User, Password: string(password), Fingerprint: stored.Fingerprint, CA: stored.CA}, err
}

// Canonical checks a connection, and returns it in the form in which it is stored.
func Canonical(c vcenter.Connection) (_ vcenter.Connection, err error) {
	invalid := func(text string) error {
		return &redoubt.Error{Op: "connect to vCenter", Err: redoubt.NewRemoteError(text, redoubt.ErrInvalid), Hint: "see redoubt vcenter connect --help"}
	}
	switch {
	case c.User == "" || c.Password == "":
		return c, invalid("a user name and a password are needed")
	case c.Fingerprint != "" && c.CA != "":
		return c, invalid("give either a fingerprint or a CA, not both")
	case c.Fingerprint != "":
		if c.Fingerprint, err = vcenter.ParseFingerprint(c.Fingerprint); err != nil {
			return c, err
		}
	}
	c.Address, err = vcenter.ParseAddress(c.Address)
	return c, err
}

// Disconnect deletes the connection and its password. The records of the VMs stay, because they cannot
// be read again from a vCenter that has lost those VMs.
func (s *Site) Disconnect(ctx context.Context) error {
	return s.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		if len(c.Document(settingsTable.Kind, single).Body) == 0 {
			return nil, NotConnected("disconnect from vCenter")
		}
		return replaceSettings(c, nil)
	})
}

// NotConnected returns the error of an operation that needs a connection.
func NotConnected(op string) error {
	return &redoubt.Error{Op: op, Err: fmt.Errorf("the site is not connected to vCenter: %w", redoubt.ErrState), Hint: "see redoubt vcenter connect --help"}
}

// replaceSettings also deletes the problem of the earlier connection.
func replaceSettings(c *catalog.Catalog, settings *Settings) ([]catalog.Document, error) {
	docs, err := settingsTable.Put(c, single, settings)
	solved, unreadable := problemTable.Put(c, single, nil)
	return append(docs, solved...), errors.Join(err, unreadable)
}

// call runs one operation with the stored connection.
func (s *Site) call(ctx context.Context, operation func(API) error) error {
	settings, err := s.Settings()
	if err != nil {
		return err
	} else if settings == nil {
		return NotConnected("use vCenter")
	}
	password, err := s.Keys.Open(settings.Sealed, settings.label())
	if err != nil {
		return &redoubt.Error{Op: "decrypt the password of vCenter", Err: err, Hint: cmp.Or(redoubt.Hint(err), "run redoubt vcenter connect again")}
	}
	api := s.API(vcenter.Connection{Address: settings.Address, User: settings.User, Password: string(password), Fingerprint: settings.Fingerprint, CA: settings.CA})
	return s.logins.try(ctx, settings.Connected, func() error { return operation(api) })
}
