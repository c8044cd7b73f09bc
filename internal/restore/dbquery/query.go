package dbquery

import (
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
)

const (
	maxSQL  = 8 << 10 // MariaDB reads at most 20,000 bytes, and gets the query in hexadecimal
	maxText = 500     // bytes of a row or a message in a result
)

// Query is a SELECT statement for a database.
type Query struct {
	Engine   string // "postgres", "mariadb" or "sqlite"
	SQL      string
	Database string // optional, and not for SQLite
}

// Outcome says how a query ended.
type Outcome string

// The outcomes.
const (
	Row        Outcome = "row"
	NoRow      Outcome = "no row"
	Missing    Outcome = "missing"     // the database, or a table or column that the query names, does not exist
	Rejected   Outcome = "rejected"    // the query failed for another reason, such as its syntax
	NotStarted Outcome = "not started" // the program could not open the files
)

// Result is the outcome of a query, with the start of its first row or with the program's message.
type Result struct {
	Outcome Outcome
	Text    string
}

var databaseName = regexp.MustCompile(`^[\pL\pN_$][\pL\pN_$. -]{0,63}$`)

// Validate checks what can be checked without a database.
func (q Query) Validate() error {
	var problem string
	switch _, known := engines[q.Engine]; {
	case !known:
		problem = fmt.Sprintf("the database engine %q is not postgres, mariadb or sqlite", q.Engine)
	case q.statement() == "" || len(q.SQL) > maxSQL || strings.Contains(q.SQL, "\x00"):
		problem = fmt.Sprintf("the query must be a text of 1 to %d bytes", maxSQL)
	case q.Database != "" && !q.IsServer():
		problem = "an SQLite database has no name besides its path"
	case q.Database != "" && !databaseName.MatchString(q.Database):
		problem = fmt.Sprintf("the database name %q is not supported", q.Database)
	default:
		return nil
	}
	return redoubt.NewRemoteError(problem, redoubt.ErrInvalid)
}

// statement returns the query in a form that can be part of another one, even if it ends in a comment.
func (q Query) statement() string {
	if s := strings.TrimRight(q.SQL, "; \t\r\n"); s != "" {
		return s + "\n"
	}
	return ""
}

// IsServer reports whether the database is a directory, and not a single file.
func (q Query) IsServer() bool { return q.Marker() != "" }

// Marker returns a name that every data directory of the engine contains.
func (q Query) Marker() string { return engines[q.Engine].marker }

// Run runs a valid query on the database with the given name in parent. It calls progress while it
// reads the files. If an error wraps redoubt.ErrFailed, no recovery point can be expected to do better.
// Other errors come from reading the files.
func (q Query) Run(ctx context.Context, parent guestfs.Node, name string, progress func()) (Result, error) {
	top, err := guestfs.Lookup(parent, name)
	if err != nil {
		return Result{}, err
	}
	r := request{Protocol: protocol, Query: q}
	if q.IsServer() {
		if _, err := guestfs.Lookup(top, q.Marker()); errors.Is(err, redoubt.ErrNotFound) {
			return Result{Missing, "the path is not a data directory of " + engines[q.Engine].name}, nil
		} else if err != nil {
			return Result{}, err
		}
		if r.Version, err = readVersion(top, engines[q.Engine].versionFiles); err != nil {
			return Result{}, err
		}
	}
	h, err := startHelper(ctx)
	if err != nil {
		return Result{}, err
	}
	defer h.close()
	if _, err := h.ask(r); err != nil {
		return Result{}, err
	}
	c := &copier{helper: h, omit: engines[q.Engine].omit, progress: progress}
	if q.IsServer() {
		err = guestfs.Walk(top, c)
	} else {
		err = c.sqlite(parent, name)
	}
	if c.err != nil {
		err = c.err
	}
	if err != nil {
		return Result{}, err
	}
	return h.ask(piece{})
}

var versionNumber = regexp.MustCompile(`^\d{1,3}(\.\d{1,3})?`)

// readVersion returns the release series of a data directory, or "" if none of the files states it.
func readVersion(dir guestfs.Node, names []string) (version string, _ error) {
	for _, name := range names {
		f, err := guestfs.Lookup(dir, name)
		if errors.Is(err, redoubt.ErrNotFound) || err == nil && (f.Info().Type() != guestfs.Regular || f.Info().Size > 100) {
			continue
		} else if err != nil {
			return "", err
		}
		err = f.EachData(func(_ uint64, data []byte) error {
			version += string(versionNumber.Find(data))
			return nil
		})
		return version, err
	}
	return "", nil
}

// copier sends files to the helper.
type copier struct {
	helper   *helper
	omit     *regexp.Regexp
	progress func()
	err      error // why the copy is incomplete
}

// sqlite sends a database with its log or journal, which may hold committed transactions.
func (c *copier) sqlite(parent guestfs.Node, name string) error {
	for _, suffix := range []string{"", "-wal", "-journal"} {
		f, err := guestfs.Lookup(parent, name+suffix)
		if errors.Is(err, redoubt.ErrNotFound) {
			continue
		}
		if err == nil {
			err = f.Info().Expect(guestfs.Regular)
		}
		if err == nil {
			err = c.file(sqliteFile+suffix, f)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// harmlessLink matches the symbolic links that a server does not need here.
var harmlessLink = regexp.MustCompile(`\.(conf|cnf|sock|crt|key|pem|log)$`)

func (c *copier) Visit(item guestfs.Item) error {
	switch i := item.Info(); {
	case item.Path == "." || c.omit.MatchString(item.Path):
	case i.Type() == guestfs.Directory:
		return c.helper.send(piece{Path: item.Path, Directory: true})
	case i.Type() == guestfs.Regular:
		return c.file(item.Path, item)
	case i.Type() == guestfs.Symlink && !harmlessLink.MatchString(item.Path):
		return failed("write a check script for this database", "%q in the data directory is a symbolic link to %q, which is not followed", item.Path, i.Target)
	}
	return nil
}

func (c *copier) Damaged(name, problem string) error {
	if !c.omit.MatchString(name) {
		c.err = redoubt.NewRemoteError(fmt.Sprintf("%q cannot be read: %s", path.Clean(name), problem), redoubt.ErrCorrupt)
	}
	return c.err
}

func (c *copier) file(name string, f guestfs.Node) error {
	if err := c.helper.send(piece{Path: name, Size: f.Info().Size}); err != nil {
		return err
	}
	return f.EachData(func(off uint64, data []byte) error {
		if c.progress(); len(data) == 0 {
			return nil
		}
		return c.helper.send(piece{Off: int64(off), Data: data})
	})
}

// failed returns an error that does not depend on the recovery point.
func failed(hint, format string, args ...any) error {
	return &redoubt.Error{Op: "run the query", Err: redoubt.NewRemoteError(fmt.Sprintf(format, args...), redoubt.ErrFailed), Hint: hint}
}
