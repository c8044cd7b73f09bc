package policy

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/config"
	"github.com/redoubt-dr/redoubt/timeline"
)

// KeyArchive is the key that chooses the points that the secondary site copies to its archive.
const KeyArchive = "archive"

// MaxArchiveKeep is the longest time for which a site can be allowed to lock an archived point.
const MaxArchiveKeep = 3660 * timeline.Day

// Archive is a schedule of archiving. Its zero value archives nothing.
type Archive struct {
	At    string        // latest or latest-app
	Every time.Duration // the interval in which one point is archived
	Keep  time.Duration // for how long each is locked
}

// String returns the value of KeyArchive, such as "latest every 1d for 90d" or "off".
func (a Archive) String() string {
	if a.Every == 0 {
		return "off"
	}
	return fmt.Sprintf("%s every %s for %s", a.At, timeline.FormatSpan(a.Every), timeline.FormatSpan(a.Keep))
}

// Archive returns the schedule of a group with these labels. Like RPO, it is cheap.
func (s Set) Archive(group Labels) Archive { return parseArchive(s.value(KeyArchive, group)) }

// WeakerThan reports whether a archives less often than b, or keeps its points for less time.
func (a Archive) WeakerThan(b Archive) bool {
	return b.Every != 0 && (a.Every == 0 || a.Every > b.Every || a.Keep < b.Keep)
}

func parseArchive(value string) (a Archive) {
	if words := strings.Fields(value); len(words) == 5 { // as String writes them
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
}

func (r *reader) archive() {
	t := r.Archive
	if t == nil {
		return
	}
	a := Archive{At: or(t.At, "latest"), Every: or(t.Every, config.Duration(timeline.Day)).Std(), Keep: or(t.Keep, 0).Std()}
	if a.At != "latest" && a.At != "latest-app" {
		r.Add("archive.at", strconv.Quote(a.At)+" is not valid", "one of latest, latest-app")
	}
	switch {
	case a.Every == 0:
	case a.Every < time.Minute || a.Every > 365*timeline.Day:
		r.Add("archive.every", timeline.FormatSpan(a.Every)+" is out of range", "use a value from 1m to 365d, or 0s to archive nothing")
	case t.Keep == nil:
		r.Add(KeyArchive, "needs the time for which each point is locked", "write, for example, {every: 1d, keep: 90d}")
	case a.Keep < 2*a.Every || a.Keep > MaxArchiveKeep:
		r.Add("archive.keep", timeline.FormatSpan(a.Keep)+" is out of range",
			fmt.Sprintf("use a value from twice the interval (%s) to %s", timeline.FormatSpan(2*a.Every), timeline.FormatSpan(MaxArchiveKeep)))
	}
	r.policy.Values[KeyArchive] = a.String()
}
