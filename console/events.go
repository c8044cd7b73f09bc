package console

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

// sendEvents writes what "redoubt events export --format csv" writes. filter is a ListEventsRequest in JSON.
func sendEvents(ctx context.Context, to io.Writer, c *admin.Client, filter string) error {
	const op = "export events"
	q := &adminv1.ListEventsRequest{}
	if err := protojson.Unmarshal([]byte(cmp.Or(filter, "{}")), q); err != nil {
		return &redoubt.Error{Op: op, Err: fmt.Errorf("cannot read the filter (%v): %w", err, redoubt.ErrInvalid)}
	}
	q.OldestFirst, q.Limit, q.Wait = true, events.MaxLimit, nil
	list := func(yield func(*adminv1.Event, error) bool) {
		for more := true; more; {
			page, err := c.ListEvents(ctx, q)
			if err == nil && len(page.Warnings) > 0 { // A download has no place for a warning.
				err = &redoubt.Error{Op: op, Err: fmt.Errorf("the file would be incomplete: %s: %w", strings.Join(page.Warnings, "; "), redoubt.ErrState),
					Hint: "to get the other events, run redoubt events export"}
			}
			if err != nil {
				yield(nil, err)
				return
			}
			for _, e := range page.Events {
				if !yield(e, nil) {
					return
				}
			}
			q.After, more = page.Cursor, page.More
		}
	}
	out := bufio.NewWriter(to) // It holds the first line back, so that an early error can still be reported.
	if _, err := events.WriteCSV(out, list); err != nil {
		return err
	}
	return out.Flush()
}
