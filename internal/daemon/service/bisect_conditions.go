package service

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/restore/bisect"
	"github.com/redoubt-dr/redoubt/internal/restore/dbquery"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs/appliance"
)

const (
	maxConditionText = 64 << 10
	// dataDirEntries is how many files of a volume the search for a data directory examines.
	dataDirEntries = 500_000
)

// condition judges recovery points by a file or by a query, for a search without a script.
type condition struct {
	*fileHistory // has the path, and the appliance for all points
	file         *adminv1.FileCondition
	query        dbquery.Query // used if file is nil

	// A failure is blamed on the request until the same step has worked at some point.
	read     bool // a point was judged
	started  bool // the database program has opened its files
	answered bool // the query has run to its end
}

// newCondition returns nil if the request is for a script or a boot.
func newCondition(ctx context.Context, f *files, r *adminv1.BisectRequest, progress func(string) error) (*condition, error) {
	file, q := r.GetFile(), r.GetQuery()
	if file == nil && q == nil {
		return nil, nil
	}
	name := path.Clean("/" + cmp.Or(string(file.GetPath()), string(q.GetPath())))[1:]
	c := &condition{fileHistory: f.newFileHistory(ctx, redoubt.GroupID(r.GetGroup()), name),
		file: file, query: dbquery.Query{Engine: q.GetEngine(), SQL: q.GetSql(), Database: q.GetDatabase()}}
	if c.progress = progress; q != nil {
		if err := c.query.Validate(); err != nil {
			return nil, err
		}
	}
	var problem string
	switch several := r.GetScript() != "" || r.GetBoot() || file != nil && q != nil; {
	case several:
		problem = "a search takes only one of a script, a boot, a file and a query"
	case name == "" && !c.query.IsServer():
		problem = "the path of the file is missing"
	case max(len(file.GetContains()), len(file.GetLacks())) > maxConditionText:
		problem = fmt.Sprintf("the text is longer than %d bytes", maxConditionText)
	default:
		return c, nil
	}
	return nil, redoubt.NewRemoteError(problem, redoubt.ErrInvalid)
}

// judge returns the verdict on a point, and the reason for it or the query's row. An error ends the search.
func (c *condition) judge(at redoubt.Position) (verdict bisect.Verdict, reason string, err error) {
	if c.hasText() && c.read { // The newest state counts even if it has not rested yet.
		if at, err = c.stateFor(at); err != nil {
			return "", "", err
		}
	}
	view, err := c.target.Store.View(c.ctx, c.group, at)
	if err != nil {
		return "", "", err
	}
	defer view.Close()
	p := &openPoint{files: c.files, ctx: c.ctx, group: c.group, view: view, starting: c.progress}
	p.extendDeadline()
	if c.path == "" {
		if c.path, err = c.findDataDir(p); err != nil {
			return "", "", err
		}
	}
	if c.file != nil {
		verdict, reason, err = c.judgeFile(p)
	} else {
		verdict, reason, err = c.judgeQuery(p)
	}
	unreadable := errors.Is(err, redoubt.ErrCorrupt) || c.read && errors.Is(err, redoubt.ErrInvalid) && !errors.Is(err, appliance.ErrNotInstalled)
	switch {
	case errors.Is(err, redoubt.ErrNotFound) && (c.read || p.volumeHint == ""):
		verdict, reason = bisect.Bad, "the path does not exist"
	case unreadable:
		return bisect.Skipped, problem(errtext.Describe(err)), nil
	case err != nil:
		return "", "", &redoubt.Error{Op: fmt.Sprintf("examine %q at recovery point %s of", "/"+c.path, at), Object: string(c.group), Err: err, Hint: cmp.Or(p.volumeHint, redoubt.Hint(err))}
	}
	c.read = true
	return verdict, reason, nil
}

func (c *condition) hasText() bool { return len(c.file.GetContains())+len(c.file.GetLacks()) > 0 }

// stateFor returns the point by which p is judged for a text: the last one in which the file rested. A
// half-written file may lack the text in a harmless change, or still have it during the mistake. A file
// that has been changing for long, such as a log, is taken as it is.
func (c *condition) stateFor(p redoubt.Position) (redoubt.Position, error) {
	clear(c.times) // Pruning changes the numbers of the points.
	rested, err := c.restedAt(p)
	if err != nil || rested == p {
		return p, err
	}
	if changing := c.Time(int(c.points.UpTo(p.LSN))).Sub(c.Time(int(c.points.UpTo(rested.LSN)) + 1)); changing > guestfs.WritebackTime {
		return p, c.err
	}
	return rested, c.err
}

// restorePoint returns the point from which to restore the path, given the ends of a finished search.
// In the last good point itself, a file may be half written and a directory half deleted.
func (c *condition) restorePoint(good redoubt.Position, firstBad *adminv1.BisectStep) (redoubt.Position, error) {
	if c.hasText() {
		return c.stateFor(good)
	} else if c.file == nil || firstBad == nil {
		return good, nil
	}
	first, last, err := c.span("", firstBad.Point)
	if err != nil {
		return good, err
	}
	search := &guestfs.Search{History: c.fileHistory, First: first, Last: last, Samples: defaultVersionSamples, Limit: 2 * defaultVersionSamples * pointsPerSample}
	versions, err := search.Newest()
	c.explain(versions, true)
	for _, v := range versions {
		if v.State != nil && v.Problem == "" {
			good = c.position(v.Point)
		}
	}
	return good, cmp.Or(c.err, err)
}

func (c *condition) open(p *openPoint, name string) (guestfs.Node, error) {
	p.path = name
	return p.lookup(func() error {
		if p.appliance != nil {
			return nil
		}
		return c.switchTo(p)
	})
}

func (c *condition) judgeFile(p *openPoint) (bisect.Verdict, string, error) {
	f, err := c.open(p, c.path)
	if err != nil {
		return "", "", err
	}
	if problem := f.Info().Problem; problem != "" {
		return bisect.Skipped, problem, nil
	}
	for _, rule := range []struct {
		text   []byte
		wanted bool
		reason string
	}{{c.file.Contains, true, "the file lacks the text"}, {c.file.Lacks, false, "the file contains the text"}} {
		if len(rule.text) == 0 {
			continue
		}
		if found, err := containsText(f, rule.text, p.extendDeadline); err != nil || found != rule.wanted {
			return bisect.Bad, rule.reason, err
		}
	}
	return bisect.Good, "", nil
}

var errTextFound = errors.New("the text was found")

// containsText searches a regular file. It does not look for zero bytes in holes.
func containsText(f guestfs.Node, text []byte, progress func()) (bool, error) {
	if err := f.Info().Expect(guestfs.Regular); err != nil {
		return false, err
	}
	var window []byte // the data before end that a match could begin in
	var end uint64
	err := f.EachData(func(off uint64, data []byte) error {
		if progress(); off != end {
			window = window[:0]
		}
		if window, end = append(window, data...), off+uint64(len(data)); bytes.Contains(window, text) {
			return errTextFound
		}
		window = append(window[:0], window[max(0, len(window)-len(text)):]...)
		return nil
	})
	if errors.Is(err, errTextFound) {
		return true, nil
	}
	return false, err
}

func (c *condition) judgeQuery(p *openPoint) (bisect.Verdict, string, error) {
	dir, name := path.Split(c.path)
	if c.query.IsServer() { // The directory may be a whole volume.
		dir, name = c.path, ""
	}
	parent, err := c.open(p, strings.TrimSuffix(cmp.Or(dir, name), "/"))
	if err != nil {
		return "", "", err
	}
	ctx, cancel := context.WithTimeout(c.ctx, c.target.Checker.TimeLimit())
	defer cancel()
	r, err := c.query.Run(ctx, parent, name, p.extendDeadline)
	hint := "give one SELECT statement that returns a row only while the data is good"
	switch {
	case err != nil && ctx.Err() != nil && c.ctx.Err() == nil:
		hint = "raise that limit, or write a check script, which needs no copy; a query of another search may also have been in the way"
		r = dbquery.Result{Outcome: dbquery.Rejected, Text: fmt.Sprintf("copying the database and running the query took more than %s (target.checks.time)", c.target.Checker.TimeLimit())}
	case err != nil:
		return "", "", err
	}
	switch r.Outcome {
	case dbquery.Row:
		c.started, c.answered = true, true
		return bisect.Good, r.Text, nil
	case dbquery.NoRow:
		c.started, c.answered = true, true
		return bisect.Bad, "the query returned no row", nil
	case dbquery.Missing:
		c.started = true
		return bisect.Bad, r.Text, nil
	case dbquery.NotStarted:
		if r.Text = "the database does not start: " + r.Text; !c.started {
			return "", "", &redoubt.Error{Op: "run the query", Err: redoubt.NewRemoteError(r.Text, redoubt.ErrScript),
				Hint: "the server runs without its configuration; if it needs that, write a check script; if its files are damaged at this point, end the search earlier with --bad"}
		}
	default:
		if r.Text = "the query failed: " + r.Text; !c.answered {
			return "", "", &redoubt.Error{Op: "run the query", Err: redoubt.NewRemoteError(r.Text, redoubt.ErrScript), Hint: hint}
		}
	}
	return bisect.Skipped, r.Text, nil
}

// findDataDir returns the only data directory of the query's engine in a point.
func (c *condition) findDataDir(p *openPoint) (string, error) {
	var dirs, problems []string
	for _, volume := range p.volumeEntries() {
		root, err := c.open(p, string(volume.Name))
		var found []guestfs.Info
		var complete bool
		if err == nil {
			found, complete, err = guestfs.Find(root, c.query.Marker(), filePage, dataDirEntries, func() bool {
				p.extendDeadline()
				return c.ctx.Err() != nil
			})
		}
		if err != nil {
			problems = append(problems, fmt.Sprintf("; /%s cannot be searched: %s", volume.Name, problem(errtext.Describe(err))))
		} else if !complete {
			problems = append(problems, fmt.Sprintf("; only a part of /%s was searched", volume.Name))
		}
		for _, i := range found {
			if path.Base(i.Name) == c.query.Marker() {
				dirs = append(dirs, path.Join("/", string(volume.Name), path.Dir(i.Name)))
			}
		}
	}
	if len(dirs) == 1 && len(problems) > 0 {
		c.warnings = append(c.warnings, fmt.Sprintf("the search used the data directory %q; if that is only a copy, name the real one with --file%s", dirs[0], strings.Join(problems, "")))
	}
	if len(dirs) == 1 || c.ctx.Err() != nil {
		return strings.TrimPrefix(strings.Join(dirs, ""), "/"), c.ctx.Err()
	}
	text := fmt.Sprintf("there are several: %q", dirs[:min(len(dirs), 10)])
	if len(dirs) == 0 {
		text = "none was found at recovery point " + p.name() + strings.Join(problems, "")
	}
	return "", &redoubt.Error{Op: "find the data directory of " + c.query.Engine + " in", Object: string(c.group), Err: redoubt.NewRemoteError(text, redoubt.ErrInvalid),
		Hint: "name the data directory with --file"}
}
