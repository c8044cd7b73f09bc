package policy

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/timeline"
)

// KeyArchive is the key that chooses the points that the secondary site copies to its archive.
const KeyArchive = "archive"

// MaxArchiveKeep is the longest time for which a site can be allowed to lock an archived point.
const MaxArchiveKeep = 3660 * timeline.Day

// Archive is a schedule of archiving. Its zero value archives nothing.
type Archive struct {
	At    string        // latest, latest-app or latest-clean
	Every time.Duration // the interval in which one point is archived
	Keep  time.Duration // for how long each is locked
	// Counts are the numbers of daily, weekly, monthly and yearly points to keep. See Tiers.
	Counts [4]int
}

// archivePeriods describes the elements of Archive.Counts.
var archivePeriods = [...]struct {
	name    string
	longest time.Duration
}{{"daily", timeline.Day}, {"weekly", 7 * timeline.Day}, {"monthly", longestMonth}, {"yearly", longestYear}}

const longestMonth, longestYear = 31 * timeline.Day, 366 * timeline.Day

// An ArchiveTier locks the first point of each day, week, month or year for Keep. Every is the
// greatest length of that period.
type ArchiveTier struct{ Every, Keep time.Duration }

// Start returns the beginning of the period that contains now, in UTC. Weeks begin on Monday.
func (t ArchiveTier) Start(now time.Time) time.Time {
	switch year, month, _ := now.UTC().Date(); t.Every {
	case longestMonth:
		return time.Date(year, month, 1, 0, 0, 0, 0, time.UTC)
	case longestYear:
		return time.Date(year, time.January, 1, 0, 0, 0, 0, time.UTC)
	}
	return now.Truncate(t.Every)
}

// Tiers returns the tiers that Counts asks for, the most frequent first.
func (a Archive) Tiers() (tiers []ArchiveTier) {
	for i, n := range a.Counts {
		if every := archivePeriods[i].longest; n > 0 {
			tiers = append(tiers, ArchiveTier{every, time.Duration(n) * every})
		}
	}
	return tiers
}

// LongestKeep returns the longest lock that the schedule asks for.
func (a Archive) LongestKeep() time.Duration {
	for _, t := range a.Tiers() {
		a.Keep = max(a.Keep, t.Keep)
	}
	return a.Keep
}

// Archive returns the schedule that the policy sets, or the zero value.
func (p *Policy) Archive() Archive { return parseArchive(p.Values[KeyArchive]) }

// String returns the value of KeyArchive, such as "latest every 1d for 90d, 12 monthly" or "off".
func (a Archive) String() string {
	if a.Every == 0 {
		return "off"
	}
	text := fmt.Sprintf("%s every %s for %s", a.At, timeline.FormatSpan(a.Every), timeline.FormatSpan(a.Keep))
	for i, n := range a.Counts {
		if n > 0 {
			text += fmt.Sprintf(", %d %s", n, archivePeriods[i].name)
		}
	}
	return text
}

// WeakerThan reports whether a archives less often than b, or keeps the points of any tier for less time.
func (a Archive) WeakerThan(b Archive) bool {
	if a.Every == 0 || b.Every == 0 {
		return b.Every != 0
	}
	offered := append(a.Tiers(), ArchiveTier{a.Every, a.Keep})
	return slices.ContainsFunc(append(b.Tiers(), ArchiveTier{b.Every, b.Keep}), func(wanted ArchiveTier) bool {
		return !slices.ContainsFunc(offered, func(t ArchiveTier) bool { return t.Every <= wanted.Every && t.Keep >= wanted.Keep })
	})
}

func parseArchive(value string) (a Archive) {
	if words := strings.Fields(strings.ReplaceAll(value, ",", "")); len(words) >= 5 { // as String writes them
		for i, period := range archivePeriods {
			if at := slices.Index(words, period.name); at > 0 {
				a.Counts[i], _ = strconv.Atoi(words[at-1])
			}
		}
		a.At = words[0]
		a.Every, _ = timeline.ParseSpan(words[2])
		a.Keep, _ = timeline.ParseSpan(words[4])
	}
	return a
}

// archiveText is the key as it is written.
type archiveText struct {
	At    *string          `yaml:"at"`
	Every *config.Duration `yaml:"every"`
	Keep  *config.Duration `yaml:"keep"`

	Daily   *int `yaml:"keep_daily"`
	Weekly  *int `yaml:"keep_weekly"`
	Monthly *int `yaml:"keep_monthly"`
	Yearly  *int `yaml:"keep_yearly"`
}

func (r *reader) archive() {
	t := r.Archive
	if t == nil {
		return
	}
	a := Archive{At: or(t.At, "latest"), Every: or(t.Every, config.Duration(timeline.Day)).Std(), Keep: or(t.Keep, 0).Std()}
	if a.At != "latest" && a.At != "latest-app" && a.At != "latest-clean" {
		r.Add("archive.at", strconv.Quote(a.At)+" is not valid", "one of latest, latest-app, latest-clean")
	}
	for i, n := range [...]*int{t.Daily, t.Weekly, t.Monthly, t.Yearly} {
		most := int(MaxArchiveKeep / archivePeriods[i].longest)
		if a.Counts[i] = or(n, 0); a.Counts[i] < 0 || a.Counts[i] > most {
			r.Add("archive.keep_"+archivePeriods[i].name, strconv.Itoa(*n)+" is out of range", fmt.Sprintf("use a number of points from 0 to %d", most))
		}
	}
	switch tiers := a.Tiers(); {
	case a.Every == 0:
	case len(tiers) > 0 && t.Keep == nil && (t.Every == nil || a.Every == tiers[0].Every):
		a.Every, a.Keep = tiers[0].Every, max(tiers[0].Keep, 2*tiers[0].Every) // A lock must outlast the next upload.
	case len(tiers) > 0 && a.Every > tiers[0].Every:
		r.Add("archive.every", timeline.FormatSpan(a.Every)+" is longer than the period of a tier", "omit it, or use at most "+timeline.FormatSpan(tiers[0].Every))
	case a.Every < time.Minute || a.Every > 365*timeline.Day:
		r.Add("archive.every", timeline.FormatSpan(a.Every)+" is out of range", "use a value from 1m to 365d, or 0s to archive nothing")
	case t.Keep == nil:
		r.Add(KeyArchive, "needs the time for which each point is locked", "write, for example, {every: 1d, keep: 90d} or {keep_daily: 14, keep_monthly: 12}")
	case a.Keep < 2*a.Every || a.Keep > MaxArchiveKeep:
		r.Add("archive.keep", timeline.FormatSpan(a.Keep)+" is out of range",
			fmt.Sprintf("use a value from twice the interval (%s) to %s", timeline.FormatSpan(2*a.Every), timeline.FormatSpan(MaxArchiveKeep)))
	}
	r.policy.Values[KeyArchive] = a.String()
}
