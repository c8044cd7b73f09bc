package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/when"
	"github.com/redoubt-dr/redoubt/timeline"
)

// People type local and relative times, but nodes accept only RFC 3339. Before a command runs,
// resolveTimes replaces the value of each flag that was declared by one of the functions below.
// The command's own code therefore sees only the forms of timeline.ParsePoint, and every request
// that it makes refers to the same instant.

// timeKind is the flag annotation that says how to read a time. These are its values.
const (
	timeKind = "redoubt_time"

	groupPoint = "point"       // a recovery point of one group
	firstPoint = "first point" // like groupPoint, but a day or second stands for its first instant
	planPoint  = "plan point"  // a recovery point of several groups, which cannot be a position
	rangeStart = "start"       // the first instant of a day or second
	rangeEnd   = "end"         // the last instant of a day or second
	expiry     = "expiry"      // like rangeEnd, but in the future
)

// timeFlag declares a flag of one of the kinds above. The command finds an RFC 3339 time in *value,
// which timeOf converts, or for a recovery point any form that admin.ParsePoint accepts.
func timeFlag(f *pflag.FlagSet, value *string, kind, name, usage string) {
	f.StringVar(value, name, *value, usage)
	f.Lookup(name).Annotations = map[string][]string{timeKind: {kind}}
}

// atFlag declares --at.
func atFlag(f *pflag.FlagSet, at *string) {
	*at = "latest"
	timeFlag(f, at, groupPoint, "at", `recovery point to use: latest, latest-app, latest-clean, a time such as -1h or "yesterday 14:00", EPOCH:LSN or bookmark:NAME`)
}

// timeOf returns the time in the value of a timeFlag, or nil if the flag was not given.
func timeOf(value string) *timestamppb.Timestamp {
	t, err := time.Parse(time.RFC3339Nano, value)
	if err != nil {
		return nil
	}
	return timestamppb.New(t)
}

// resolveTimes rewrites the flags that take a time, and an argument named POINT.
func (a *app) resolveTimes(c *cobra.Command, args []string) error {
	r := timeResolver{app: a, now: time.Now(), group: groupOf(c, args), changesFailover: c.Name() == "change" || c.Name() == "rollback"}
	if c.Flags().Lookup("bucket") != nil {
		r.group = "" // the group is in an archive, so there is no daemon to ask about it
	}
	var err error
	if i := slices.Index(operands(c), "POINT"); i >= 0 && i < len(args) {
		args[i], err = r.resolve(c.Context(), groupPoint, "POINT", args[i])
	}
	c.Flags().Visit(func(f *pflag.Flag) {
		if kind := f.Annotations[timeKind]; kind != nil && err == nil {
			var value string
			if value, err = r.resolve(c.Context(), kind[0], "--"+f.Name, f.Value.String()); err == nil {
				err = f.Value.Set(value)
			}
		}
	})
	return err
}

// hasTimeFlag reports whether the command line has a flag that takes a time.
func hasTimeFlag(c *cobra.Command) (found bool) {
	c.Flags().Visit(func(f *pflag.Flag) { found = found || f.Annotations[timeKind] != nil })
	return found
}

// operands returns the names of a command's arguments, without brackets and dots.
func operands(c *cobra.Command) []string {
	var names []string
	words := strings.Fields(c.Use)
	for i := 1; i < len(words) && words[i] != "|"; i++ {
		if strings.HasPrefix(strings.TrimPrefix(words[i], "["), "--") {
			i++ // a flag and its value
			continue
		}
		names = append(names, strings.NewReplacer("[", "", "]", "", "...", "").Replace(words[i]))
	}
	return names
}

// groupOf returns the group that the arguments of c name, or "".
func groupOf(c *cobra.Command, args []string) (group string) {
	if names := operands(c); len(names) > 0 && len(args) > 0 && strings.HasPrefix(names[0], "GROUP") {
		group, _, _ = strings.Cut(args[0], "/")
	}
	return group
}

type timeResolver struct {
	app   *app
	now   time.Time
	group string // the group that the command is about, if it has one

	changesFailover bool
}

// resolve returns text in a form that nodes accept. name is the flag or argument.
func (r timeResolver) resolve(ctx context.Context, kind, name, text string) (string, error) {
	if kind == groupPoint || kind == firstPoint || kind == planPoint {
		return r.resolvePoint(ctx, kind, name, text)
	}
	parse := when.Parse
	if kind == expiry {
		parse = when.ParseFuture
		if lastDay, err := time.Parse(time.DateOnly, text); err == nil { // this has always been a day in UTC
			return r.choose(name, text, lastDay.AddDate(0, 0, 1)), nil
		}
	}
	period, err := parse(text, r.now)
	switch {
	case err != nil:
		return "", err
	case kind == rangeStart:
		return r.choose(name, text, period.First), nil
	}
	return r.choose(name, text, period.Last), nil
}

// hoursAndMinutes matches the positions that can also be read as a time of day.
var hoursAndMinutes = regexp.MustCompile(`^(1\d|2[0-3]):[1-5]\d$`)

// mistypedPosition matches texts such as 1:05, which are too much like a position to be read as a time.
var mistypedPosition = regexp.MustCompile(`^\d:\d\d$`)

func (r timeResolver) resolvePoint(ctx context.Context, kind, name, text string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, namesakesLimit)
	defer cancel()
	spec, notPoint := timeline.ParsePoint(text)
	switch {
	case notPoint != nil && mistypedPosition.MatchString(text):
		return "", notPoint
	case notPoint != nil:
	case hoursAndMinutes.MatchString(text) && (kind == planPoint || r.lacksEpoch(ctx, spec.Position.Epoch)):
	case spec.Clean:
		r.explainClean(ctx, name)
		return text, nil
	case !spec.Time.IsZero():
		return r.choose(name, text, spec.Time), nil
	default:
		return text, nil
	}
	period, err := when.Parse(text, r.now)
	if errors.Is(err, when.ErrUnknown) {
		return "", unknownPoint(text, notPoint)
	}
	if err != nil {
		return "", err
	}
	if kind == firstPoint {
		return r.choose(name, text, period.First), nil
	}
	r.warnOfOtherMeanings(ctx, text, period)
	if length := period.Last.Sub(period.First); period.Contains(r.now) && (length == 0 || length > time.Second) {
		r.app.echo("%s %s is the latest recovery point", name, strconv.Quote(text)) // now or today, whatever this clock says
		return "latest", nil
	}
	return r.choose(name, text, period.Last), nil
}

// unknownPoint adds the forms that only the command line accepts to the hint of timeline.ParsePoint.
func unknownPoint(text string, err error) error {
	e, ok := errors.AsType[*redoubt.Error](err)
	if !ok || strings.Contains(text, ":") && !strings.Contains(text, " ") {
		return err
	}
	hint := "write latest, latest-app, latest-clean, EPOCH:LSN, bookmark:NAME, or a time such as " + when.Examples
	if redoubt.ValidName("bookmark", text) == nil {
		hint += "; if it is the name of a bookmark, write bookmark:" + text
	}
	return &redoubt.Error{Op: e.Op, Object: e.Object, Err: e.Err, Hint: hint}
}

// choose echoes t as the meaning of text, and returns it in RFC 3339.
func (r timeResolver) choose(name, text string, t time.Time) string {
	exact := t.UTC().Format(time.RFC3339Nano)
	_, notRFC3339 := time.Parse(time.RFC3339Nano, text)
	switch _, onTerminal := terminalOf(r.app.err); {
	case onTerminal:
		r.app.echo("%s %s is %s", name, strconv.Quote(text), when.FormatZone(t.Local()))
	case notRFC3339 != nil && !strings.HasPrefix(text, "unix:"):
		r.app.echo("%s %s is %s (%s)", name, strconv.Quote(text), when.FormatZone(t.Local()), exact)
	}
	return exact
}

// echo prints a note on standard error. A script that asks for JSON gets the note only after the
// command has succeeded, so that an error is still a single document.
func (a *app) echo(format string, v ...any) {
	note := "note: " + fmt.Sprintf(format, v...)
	if _, onTerminal := terminalOf(a.err); a.json && !onTerminal {
		a.lateNotes = append(a.lateNotes, note)
		return
	}
	fmt.Fprintln(a.err, note)
}

// lacksEpoch reports whether the group is known not to have reached the epoch.
func (r timeResolver) lacksEpoch(ctx context.Context, epoch redoubt.Epoch) bool {
	if r.group == "" {
		return false
	}
	st := lookUp(ctx, r.app, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{Group: r.group})
	return slices.ContainsFunc(st.GetGroups(), func(g *adminv1.Group) bool { return g.Id == r.group && g.Epoch < uint64(epoch) })
}

// warnOfOtherMeanings points out a bookmark that is named like the time. It also points out earlier
// recovery points that listings show with the same second, because the time selects only the last.
func (r timeResolver) warnOfOtherMeanings(ctx context.Context, text string, period when.Period) {
	mayBeName, isSecond := redoubt.ValidName("bookmark", text) == nil, period.Last.Sub(period.First) == time.Second-1
	if r.group == "" || !mayBeName && !isSecond {
		return
	}
	bookmarks := lookUp(ctx, r.app, (*admin.Client).ListBookmarks, &adminv1.ListBookmarksRequest{Group: r.group, Limit: 10_000}).GetBookmarks()
	if namesakes(bookmarks)[text] > 0 {
		r.app.echo("%s is read as a time; for the bookmark of that name, write bookmark:%s", text, text)
	}
	if !isSecond {
		return
	}
	var same []string
	for _, p := range lookUp(ctx, r.app, (*admin.Client).ListPoints, &adminv1.ListPointsRequest{Group: r.group, Limit: 10, Around: timestamppb.New(period.Last)}).GetPoints() {
		if period.Contains(p.Time.AsTime()) {
			same = append(same, position(p.Position))
		}
	}
	for _, b := range bookmarks {
		if at := position(&adminv1.Position{Epoch: b.Epoch, Lsn: b.Lsn}); period.Contains(b.Time.AsTime()) && !slices.Contains(same, at) {
			same = append(same, at)
		}
	}
	if len(same) > 1 {
		r.app.echo("several recovery points are in this second, and the last is used; to choose another, write its position: %s", strings.Join(same[:min(len(same), 10)], ", "))
	}
}
