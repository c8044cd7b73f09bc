package timeline

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// Day is 24 hours, whatever the calendar says.
const Day = 24 * time.Hour

// ParseSpan reads a length of time as time.ParseDuration does, and days such as
// "60d". It is never negative.
func ParseSpan(s string) (time.Duration, error) {
	if n, ok := strings.CutSuffix(s, "d"); ok {
		if v, err := strconv.ParseUint(n, 10, 16); err == nil {
			return time.Duration(v) * Day, nil
		}
	}
	d, err := time.ParseDuration(s)
	switch {
	case strings.HasPrefix(s, "-") && (err != nil || d < 0):
		err = errors.New("the duration is negative")
	case err != nil: // The error of ParseDuration would call d an unknown unit.
		err = errors.New("a duration is a number followed by ms, s, m or h, or a whole number up to 65535 followed by d")
	}
	if err != nil {
		return 0, &redoubt.Error{Op: "parse the duration", Object: s, Err: fmt.Errorf("%w: %w", err, redoubt.ErrInvalid), Hint: "write a duration such as 90s, 15m, 24h or 60d"}
	}
	return d, nil
}

// FormatSpan writes d in the shortest form that ParseSpan reads.
func FormatSpan(d time.Duration) string {
	if d > 0 && d%Day == 0 {
		return strconv.Itoa(int(d/Day)) + "d"
	}
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = s[:len(s)-2]
	}
	if strings.HasSuffix(s, "h0m") {
		s = s[:len(s)-2]
	}
	return s
}
