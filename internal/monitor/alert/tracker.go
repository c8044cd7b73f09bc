package alert

import (
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

const (
	// eventsPerCommit keeps the changed incidents within the size of a Raft command.
	eventsPerCommit = 500

	maxKey  = 255
	maxText = 400
	maxHint = 1024

	// minAbsence is how long an announced problem must be gone, at least, for its return to be news.
	minAbsence = time.Minute
)

// inProgress are the health codes of work that ends by itself. They start no incident, but an
// incident does not end before they do.
var inProgress = []string{health.FirstCopy.Code, health.Seeding.Code, health.AddingDisk.Code, health.Job.Code}

// A problem summarises the health reasons of an object. Its zero value means healthy.
type problem struct {
	Level    string   `json:"level"`
	Codes    []string `json:"codes,omitempty"`
	Critical []string `json:"critical,omitempty"` // the codes that are Critical
	Text     string   `json:"text,omitempty"`
	Hint     string   `json:"hint,omitempty"`

	reasons []events.Reason // not stored
}

// problemOf summarises reasons that are sorted with the worst first.
func problemOf(reasons []events.Reason) (p problem) {
	p.reasons = reasons
	var texts []string
	for _, r := range reasons {
		if p.Level == "" {
			p.Level = r.Level
		}
		if p.Hint == "" {
			p.Hint = oneLine(r.Hint, maxHint)
		}
		if !slices.Contains(p.Codes, r.Code) {
			p.Codes = append(p.Codes, r.Code)
		}
		if r.Level == admin.HealthCritical {
			p.Critical = append(p.Critical, r.Code)
		}
		if r.Text != "" {
			texts = append(texts, r.Text)
		}
	}
	p.Text = oneLine(strings.Join(texts, "; "), maxText)
	return p
}

// An incident lasts from the first problem of an object until the end has been announced.
type incident struct {
	ID      string    `json:"id"`
	Object  string    `json:"object"`
	Problem problem   `json:"problem"`
	Since   time.Time `json:"since"`
	Ended   time.Time `json:"ended,omitzero"`     // since when the object is healthy
	Once    bool      `json:"once,omitempty"`     // a failed job or check, which is forgotten once announced
	Move    bool      `json:"move,omitempty"`     // a failover or failback; Once is set too
	EndText string    `json:"end_text,omitempty"` // describes the end, unless that is a return to Normal
	// Audience is the highest level of the channels that are told, if that is not the problem's level.
	Audience string `json:"audience,omitempty"`

	News *news `json:"news,omitempty"`

	Announced      string    `json:"announced,omitempty"` // the highest level that was announced
	AnnouncedAt    time.Time `json:"announced_at,omitzero"`
	AnnouncedCodes []string  `json:"announced_codes,omitempty"` // the Critical codes that were announced
	KnownCodes     []string  `json:"known_codes,omitzero"`      // the codes that were announced at any level
	// Absent says since when an announced code has been gone, by level and code.
	Absent map[string]time.Time `json:"absent,omitempty"`
}

// news times a problem that has not been announced. The periods of a flapping problem add up.
type news struct {
	First   time.Time     `json:"first"`
	Present bool          `json:"present,omitempty"`
	Changed time.Time     `json:"changed"`          // when Present last changed
	Lasted  time.Duration `json:"lasted,omitempty"` // how long the problem was present before Changed
}

func (n *news) lasted(now time.Time) time.Duration {
	if n.Present {
		return n.Lasted + max(now.Sub(n.Changed), 0)
	}
	return n.Lasted
}

// isNews reports whether p deserves a message: it has a new code, or one that has become Critical.
func (in *incident) isNews(p problem) bool { return len(in.newCodes(p)) > 0 }

func (in *incident) newCodes(p problem) []string {
	return slices.DeleteFunc(slices.Clone(p.Codes), func(code string) bool {
		if slices.Contains(p.Critical, code) {
			return slices.Contains(in.AnnouncedCodes, code)
		}
		return slices.Contains(in.KnownCodes, code) || slices.Contains(inProgress, code)
	})
}

// newsFirst makes the text and the hint of an update start with what people do not know yet.
func (in *incident) newsFirst(p problem) problem {
	if in.Announced == "" || p.reasons == nil {
		return p
	}
	var fresh, known []events.Reason
	codes := in.newCodes(p)
	for _, r := range p.reasons {
		if slices.Contains(codes, r.Code) {
			fresh = append(fresh, r)
		} else {
			known = append(known, r)
		}
	}
	sorted := problemOf(append(fresh, known...))
	p.Text, p.Hint = sorted.Text, sorted.Hint
	return p
}

// forgetReturned notes which of the announced codes are absent, and removes those that are present
// again after a long absence. Otherwise a lasting Warning would hide every repeated outage.
func (in *incident) forgetReturned(level string, announced, present []string, at time.Time, absence time.Duration) []string {
	if in.Absent == nil {
		in.Absent = map[string]time.Time{}
	}
	return slices.DeleteFunc(announced, func(code string) bool {
		key := level + " " + code
		since, wasAbsent := in.Absent[key]
		if slices.Contains(present, code) {
			delete(in.Absent, key)
			return wasAbsent && at.Sub(since) >= absence
		}
		if !wasAbsent {
			in.Absent[key] = at
		}
		return false
	})
}

// headStart returns how much of the hold time has already passed when p is observed.
//
// A Warning that soon turns Critical is one problem, and is not held twice. An old Warning says
// nothing about a new Critical reason, which may be only a node that restarts.
func (in *incident) headStart(p problem, at time.Time) (d time.Duration) {
	if in.Announced == admin.HealthWarning && p.Level == admin.HealthCritical && at.Sub(in.AnnouncedAt) < maxGrouping {
		d = at.Sub(in.Since)
	}
	if in.turnsCritical(p, health.HostLost.Code) {
		d = max(d, hostLostAfter)
	}
	return d
}

func (in *incident) turnsCritical(p problem, code string) bool {
	return slices.Contains(p.Critical, code) && !slices.Contains(in.AnnouncedCodes, code)
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

func containsAll(set, values []string) bool {
	return !slices.ContainsFunc(values, func(v string) bool { return !slices.Contains(set, v) })
}

func (in *incident) item() item {
	p := in.Problem
	return item{ID: in.ID, Object: in.Object, Level: p.Level, Codes: p.Codes, Text: p.Text, Hint: p.Hint, Since: in.Since, Ended: in.Ended, Once: in.Once, Audience: in.Audience}
}

// progress is what a tracker remembers besides its incidents.
type progress struct {
	Cursor   uint64    `json:"cursor"` // the number of the last event that was read
	Reminded time.Time `json:"reminded,omitzero"`
	// Storms has the symptoms that one message has reported for many incidents, and when.
	Storms map[string]time.Time `json:"storms,omitempty"`
}

// A tracker turns changes of health into messages. It lives for one change of the catalog: load
// it, report what has happened, and commit the result of finish.
type tracker struct {
	catalog   *catalog.Catalog
	now       time.Time
	settings  *settings
	progress  progress
	incidents map[string]*incident // by the name of the document
	next      time.Time            // when announce has more to do; zero if only an observation can cause that

	// The documents as they were read. Their versions make the commit fail if another node was faster.
	progressDoc  catalog.Document
	incidentDocs map[string]catalog.Document
}

func loadTracker(c *catalog.Catalog, now time.Time) (t *tracker, err error) {
	t = &tracker{catalog: c, now: now.UTC(), incidents: map[string]*incident{}, incidentDocs: map[string]catalog.Document{}}
	t.progressDoc = c.Document(progressTable.Kind, single)
	if p, err := progressTable.Decode(t.progressDoc); err != nil {
		return nil, err
	} else if p != nil {
		t.progress = *p
	}
	for _, d := range c.Documents(incidentTable.Kind) {
		in, err := incidentTable.Decode(d)
		if err != nil {
			return nil, err
		}
		t.incidents[d.Name], t.incidentDocs[d.Name] = in, d
		if in.Announced != "" && in.KnownCodes == nil { // An older version stored it.
			in.KnownCodes = slices.Clone(in.Problem.Codes)
		}
		t.notLater(&in.Ended, &in.AnnouncedAt)
		if in.News != nil {
			t.notLater(&in.News.First, &in.News.Changed)
		}
	}
	t.notLater(&t.progress.Reminded)
	t.settings, err = loadSettings(c)
	return t, err
}

// notLater moves times from the future to the present, so that a clock that was wrong delays nothing.
func (t *tracker) notLater(times ...*time.Time) {
	for _, at := range times {
		if at.After(t.now) {
			*at = t.now
		}
	}
}

// A subject is what an observation is about.
type subject struct {
	key    string // the name of the incident's document
	object string
	id     string // for a new incident; optional
}

// observe records that an object has had the problem p since the time at.
func (t *tracker) observe(s subject, at time.Time, p problem) {
	t.notLater(&at)
	key := clip(s.key, maxKey)
	in := t.incidents[key]
	if in == nil {
		in = &incident{ID: s.id, Object: oneLine(s.object, maxKey), Since: at}
		if !in.isNews(p) {
			return
		}
		if redoubt.ValidName("incident", in.ID) != nil { // It becomes part of a mail header.
			in.ID = newID("", 12)
		}
		t.incidents[key] = in
	}
	absence := max(t.settings.Hold, minAbsence)
	in.AnnouncedCodes = in.forgetReturned(admin.HealthCritical, in.AnnouncedCodes, p.Critical, at, absence)
	in.KnownCodes = in.forgetReturned(admin.HealthWarning, in.KnownCodes, p.Codes, at, absence)
	isNews := in.isNews(p)
	if isNews && in.News == nil {
		in.News = &news{First: at}
	}
	if n := in.News; n != nil && n.Present != isNews {
		n.Lasted, n.Present, n.Changed = n.lasted(at), isNews, at
	}
	if isNews {
		in.News.Lasted += max(in.headStart(p, at)-in.News.lasted(at), 0)
		p = in.newsFirst(p)
	}
	// A problem that is due keeps its description until it is announced, even if it has eased.
	if isNews || p.Level != "" && in.Announced != "" && !t.isDue(in.News) {
		in.Problem = p
	}
	if p.Level != "" {
		in.Ended, in.EndText = time.Time{}, ""
	} else if in.Ended.IsZero() {
		in.Ended = at
	}
}

func (t *tracker) isDue(n *news) bool {
	occurred := n != nil && (n.Present || n.Lasted > 0)
	return occurred && n.lasted(t.now) >= t.settings.Hold
}

// finish queues the messages that are due, and returns all changed documents.
func (t *tracker) finish() ([]catalog.Document, error) {
	docs, err := editOutbox(t.catalog, func(o *outbox) {
		for _, m := range t.announce() {
			o.add(t.settings.Channels, m)
		}
	})
	if err != nil {
		return nil, err
	}
	return t.changes(docs)
}

// changes appends the changed incidents and the progress to docs.
func (t *tracker) changes(docs []catalog.Document) ([]catalog.Document, error) {
	for key := range t.incidents {
		if _, ok := t.incidentDocs[key]; !ok {
			t.incidentDocs[key] = catalog.Document{Kind: incidentTable.Kind, Name: key}
		}
	}
	for key, d := range t.incidentDocs {
		body, err := incidentTable.Encode(t.incidents[key])
		if err != nil {
			return nil, err
		}
		if !slices.Equal(body, d.Body) {
			d.Body = body
			docs = append(docs, d)
		}
	}
	d := t.progressDoc
	body, err := progressTable.Encode(&t.progress)
	if err != nil || len(docs) == 0 && slices.Equal(body, d.Body) {
		return nil, err
	}
	d.Body = body // It is part of every commit, so that two trackers cannot both succeed.
	return append(docs, d), nil
}
