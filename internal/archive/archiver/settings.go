package archiver

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	single    = "site" // the name of the documents of which there is only one
	sealLabel = "archive "

	defaultMaxKeep     = 400 * timeline.Day
	defaultVerifyEvery = 30 * timeline.Day
	defaultRate        = 64 << 20
	minRate            = 64 << 10
	maxCA              = 256 << 10

	// setupAttempts is lower than the default, because an operator waits for the answer.
	setupAttempts = 4
)

var settingsTable = document.Versioned[settings]("archive" + catalog.SecretSuffix)

// settings say where the archive is, and limit its use.
type settings struct {
	ID      string `json:"id"` // changes with the key, and on a move to a copy; records of another ID do not count
	URL     string `json:"url"`
	Region  string `json:"region,omitempty"`
	CA      []byte `json:"ca,omitempty"`
	Sealed  []byte `json:"sealed"`
	Removed bool   `json:"removed,omitempty"` // only the key is kept, so that a later setup can continue the archive

	Addressing   string `json:"addressing,omitempty"`
	StorageClass string `json:"storage_class,omitempty"`
	FolderID     string `json:"folder_id,omitempty"`

	Changed     time.Time     `json:"changed"`
	MaxKeep     time.Duration `json:"max_keep"`
	VerifyEvery time.Duration `json:"verify_every"`
	Rate        int64         `json:"rate"`
}

// secrets is the content of settings.Sealed.
type secrets struct {
	Key         secret.Key          `json:"key"`
	Credentials archive.Credentials `json:"credentials"`
}

func (s *settings) active() bool { return s.ID != "" && !s.Removed }

func notSetUp(op, object string) error {
	return &redoubt.Error{Op: op, Object: object, Err: fmt.Errorf("the site has no archive: %w", redoubt.ErrState), Hint: "see redoubt archive setup --help"}
}

// readSettings returns the settings in this node's catalog.
func (a *Archiver) readSettings() (_ document.Entry[settings], err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.settings, err = settingsTable.Refresh(a.settings, a.o.Cluster.Catalog().Document(settingsTable.Kind, single))
	return a.settings, err
}

// seal binds the secrets to the URL, so that they cannot be moved to another one.
func (a *Archiver) seal(s *settings, x secrets) error {
	plain, err := json.Marshal(x)
	if err == nil {
		s.Sealed, err = a.o.Keys.Seal(plain, sealLabel+s.URL)
	}
	return err
}

func (a *Archiver) unseal(s *settings) (x secrets, _ error) {
	plain, err := a.o.Keys.Open(s.Sealed, sealLabel+s.URL)
	if err != nil {
		return x, err
	}
	return x, json.Unmarshal(plain, &x)
}

// A connection is the archive under one version of the settings.
type connection struct {
	*archive.Archive
	bucket *archive.Bucket
	settings
}

// connect does no I/O. The caller closes the bucket. attempts is that of archive.Config.
func (a *Archiver) connect(s settings, x secrets, attempts int) (*connection, error) {
	b, err := archive.Connect(archive.Config{URL: s.URL, Region: s.Region, CA: s.CA, Credentials: x.Credentials, Attempts: attempts, Dial: a.o.Dial,
		Addressing: s.Addressing, StorageClass: s.StorageClass, FolderID: s.FolderID, Helper: a.o.Folders})
	if err != nil {
		return nil, err
	}
	return &connection{archive.New(b, x.Key), b, s}, nil
}

// reconnect is connect with the stored secrets.
func (a *Archiver) reconnect(s *settings, attempts int) (*connection, error) {
	x, err := a.unseal(s)
	if err != nil {
		return nil, err
	}
	return a.connect(*s, x, attempts)
}

// Set checks that the bucket is fit for an archive, and makes it the site's archive.
func (a *Archiver) Set(ctx context.Context, r *adminv1.SetArchiveRequest) (*adminv1.SetArchiveResponse, error) {
	recipient, err := a.o.Keys.Recovery()
	if err != nil {
		return nil, err
	}
	old, err := a.readSettings()
	if err != nil {
		return nil, err
	}
	s, err := changed(old.Value, r)
	if err != nil {
		return nil, err
	}
	var x secrets
	if x.Credentials, err = a.credentials(&old.Value, &s, r); err != nil {
		return nil, err
	}
	differs := a.differs(&old.Value, s, x.Credentials, r.GetArchiveKey())
	if err := effect.Permit(ctx, differs || len(r.GetOtherArchiveKeys()) > 0); err != nil { // before the bucket is contacted
		return nil, err
	}
	known, err := a.knownArchives(&old.Value)
	if err != nil {
		return nil, err
	}
	c, err := a.connect(s, x, setupAttempts)
	if err != nil {
		return nil, err
	}
	defer c.bucket.Close()
	if s.FolderID, err = c.bucket.Prepare(ctx); err != nil {
		return nil, err
	}
	chosen, err := chooseArchive(ctx, c.bucket, s.URL, known, r.GetArchiveKey())
	if err != nil {
		return nil, err
	}
	s.ID, x.Key, c.Archive = chosen.ID, chosen.key, archive.New(c.bucket, chosen.key)
	if err := a.seal(&s, x); err != nil {
		return nil, err
	}
	var warnings []string
	if err := c.bucket.Probe(ctx); errors.Is(err, archive.ErrExpiring) && s.URL == old.Value.URL {
		warnings = append(warnings, describe(err))
	} else if err != nil {
		return nil, err
	}
	if chosen.URL != s.URL {
		locked, err := c.Locked(ctx)
		if err != nil {
			return nil, err
		}
		if !locked {
			s.ID = rand.Text() // The site's records describe the original.
			warnings = append(warnings, "this is a copy of an archive, whose points can be restored but are not locked; only redoubt archive points lists them, and the site archives its groups again")
		}
	}
	var besideOther bool
	if chosen.URL == "" && len(r.GetArchiveKey()) == 0 {
		if besideOther, err = c.bucket.HasOtherKeys(ctx, recipient); err != nil {
			return nil, err
		}
	}
	if err := c.StoreKey(ctx, recipient); err != nil {
		return nil, err
	}
	if known, err = a.leaveOthers(ctx, c, x.Key, known, r.GetOtherArchiveKeys(), recipient); err != nil {
		return nil, err
	}
	err = a.o.Cluster.Amend(effect.Ignore(ctx), func(cat *catalog.Catalog) ([]catalog.Document, error) {
		if cat.Document(settingsTable.Kind, single).Version != old.Version {
			return nil, &redoubt.Error{Op: "set up the archive", Err: fmt.Errorf("another command changed the archive's settings at the same time: %w", redoubt.ErrState), Hint: "try again"}
		}
		s.Changed = a.o.Now()
		docs, err := settingsTable.Put(cat, single, &s)
		if err != nil {
			return nil, err
		}
		left, err := earlierTable.Put(cat, single, &known)
		if err != nil {
			return nil, err
		}
		more, err := editUpkeep(cat, s.ID, func(u *upkeep) { u.Recovery, u.Failure = recipient.Fingerprint(), failure{} })
		differs = differs || s.ID != old.Value.ID || s.FolderID != old.Value.FolderID || len(left) > 0
		return slices.Concat(docs, left, more), cmp.Or(err, effect.Permit(ctx, differs))
	})
	if err != nil {
		return nil, err
	}
	effect.Note(ctx, differs)
	out := &adminv1.SetArchiveResponse{Archive: a.describeArchive(&s), Warnings: warnings, MonthlyCost: a.monthlyCost(&s), OtherArchives: uint32(len(r.GetOtherArchiveKeys()))}
	if old.Value.active() && old.Value.ID != s.ID {
		out.Warnings = append(out.Warnings, "the site has stopped maintaining its earlier archive in "+old.Value.URL+": locks are not extended, and expired data is not deleted; keep the current recovery key to read that archive, even after a rotation")
	}
	if n := out.OtherArchives; n > 0 {
		out.Warnings = append(out.Warnings, fmt.Sprintf("this URL has %d archives of that recovery key; the site's key now opens them all, but the site continues and cleans only the one that was written last", n+1))
	}
	if besideOther {
		out.Warnings = append(out.Warnings, "this URL already has an archive of another recovery key, and the site has started a separate one; "+
			"to continue the existing archive instead, run `"+s.setupCommand()+" --key FILE` with that recovery key")
	}
	if strings.HasPrefix(s.URL, "http://") {
		out.Warnings = append(out.Warnings, "the URL does not use TLS, so the server's answers about Object Lock can be forged; the data is encrypted in any case")
	}
	if x.Credentials.SessionToken != "" {
		out.Warnings = append(out.Warnings, "the credentials have a session token, so archiving fails when they expire")
	}
	return out, nil
}

// setupCommand returns the command that sets up this archive, for a hint that any front end may show.
func (s *settings) setupCommand() string {
	command := "redoubt archive setup --bucket " + s.URL
	if !archive.IsFolder(s.URL) {
		command += " --credentials FILE"
	}
	if len(s.CA) > 0 {
		command += " --ca FILE"
	}
	if s.Region != "" {
		command += " --region " + s.Region
	}
	if s.Addressing != "" {
		command += " --addressing " + s.Addressing
	}
	return command
}

// credentials returns those of the request, or the stored ones if it keeps them. Whoever may change
// the settings may not read the credentials, so they are kept only for the same server and bucket.
func (a *Archiver) credentials(old, next *settings, r *adminv1.SetArchiveRequest) (archive.Credentials, error) {
	given := archive.Credentials{AccessKey: r.GetAccessKey(), SecretKey: r.GetSecretKey(), SessionToken: r.GetSessionToken()}
	sameRoute := next.Region == old.Region && cmp.Or(next.Addressing, "auto") == cmp.Or(old.Addressing, "auto") && slices.Equal(next.CA, old.CA)
	var problem string
	switch {
	case !r.GetKeepCredentials():
		return given, nil
	case given != archive.Credentials{}:
		problem = "the request both keeps and replaces the credentials"
	case !old.active():
		problem = "the site has no archive whose credentials it could keep"
	case next.URL != old.URL || !sameRoute:
		problem = "the stored credentials cannot be kept when the URL, region, addressing or CA changes"
	default:
		x, err := a.unseal(old)
		return x.Credentials, err
	}
	return archive.Credentials{}, &redoubt.Error{Op: "set up the archive", Err: fmt.Errorf("%s: %w", problem, redoubt.ErrInvalid), Hint: "enter both the access key and the secret key"}
}

// CheckLimits fails if a value of the request is out of range. It needs no site.
func CheckLimits(r *adminv1.SetArchiveRequest) error {
	_, err := changed(settings{}, r)
	return err
}

// changed returns the settings that a request asks for, without ID and secrets.
func changed(old settings, r *adminv1.SetArchiveRequest) (settings, error) {
	if old.ID == "" {
		old = settings{MaxKeep: defaultMaxKeep, VerifyEvery: defaultVerifyEvery, Rate: defaultRate}
	}
	s := settings{URL: strings.TrimRight(r.GetUrl(), "/"), Region: r.GetRegion(), CA: r.GetCa(), Addressing: r.GetAddressing(), StorageClass: r.GetStorageClass(),
		MaxKeep: old.MaxKeep, VerifyEvery: old.VerifyEvery, Rate: cmp.Or(int64(r.GetRate()), old.Rate)}
	if s.URL == old.URL {
		s.Addressing, s.StorageClass = cmp.Or(s.Addressing, old.Addressing), cmp.Or(s.StorageClass, old.StorageClass)
		if !old.Removed {
			s.FolderID = old.FolderID
		}
		if s.Region = cmp.Or(s.Region, old.Region); len(s.CA) == 0 {
			s.CA = old.CA
		}
	}
	if r.GetMaxKeep() != nil {
		s.MaxKeep = r.GetMaxKeep().AsDuration()
	}
	if r.GetVerifyEvery() != nil {
		s.VerifyEvery = r.GetVerifyEvery().AsDuration()
	}
	var problem, hint string
	switch {
	case s.MaxKeep < time.Hour || s.MaxKeep > policy.MaxArchiveKeep:
		problem, hint = "the longest lock is out of range", "use a value from 1h to "+timeline.FormatSpan(policy.MaxArchiveKeep)
	case s.VerifyEvery != 0 && (s.VerifyEvery < timeline.Day || s.VerifyEvery > 365*timeline.Day):
		problem, hint = "the verification period is out of range", "use a value from 1d to 365d, or 0s to turn verification off"
	case s.Rate < minRate:
		problem, hint = "the rate is out of range", "use at least 64KiB"
	case len(s.CA) > maxCA:
		problem, hint = "the CA file is larger than 256 KiB", "give only the certificate that signed the server's"
	default:
		return s, nil
	}
	return s, &redoubt.Error{Op: "set up the archive", Err: fmt.Errorf("%s: %w", problem, redoubt.ErrInvalid), Hint: hint}
}

// differs reports whether the result of changed, with these secrets, is other than the archive in use.
func (a *Archiver) differs(old *settings, s settings, credentials archive.Credentials, key []byte) bool {
	if !old.active() {
		return true
	}
	x, err := a.unseal(old)
	s.ID, s.Sealed, s.Changed = old.ID, old.Sealed, old.Changed
	return err != nil || x.Credentials != credentials || len(key) > 0 && !bytes.Equal(key, x.Key[:]) || !reflect.DeepEqual(&s, old)
}

// Absent reports whether the site is known to have no archive.
func (a *Archiver) Absent() bool {
	s, err := a.readSettings()
	return err == nil && !s.Value.active()
}

// Remove stops archiving and forgets the credentials. It changes nothing in the bucket.
func (a *Archiver) Remove(ctx context.Context) (url string, err error) {
	err = a.o.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		s, err := settingsTable.Value(c, single)
		if err != nil {
			return nil, err
		}
		if !s.active() {
			return nil, notSetUp("remove the archive's settings", "")
		}
		x, err := a.unseal(&s)
		if err == nil {
			err = a.seal(&s, secrets{Key: x.Key})
		}
		if err != nil {
			return nil, err
		}
		s.Removed, url = true, s.URL
		return settingsTable.Put(c, single, &s)
	})
	return url, err
}
