package console

import (
	"context"
	"net/url"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// ListEvents returns two pages, with one event of the person in each.
func (witness) ListEvents(_ context.Context, q *adminv1.ListEventsRequest) (*adminv1.ListEventsResponse, error) {
	if q.Person == "damaged" {
		return &adminv1.ListEventsResponse{Warnings: []string{"a page is damaged"}}, nil
	}
	e := &adminv1.Event{Seq: q.After + 1, Person: q.Person, Text: "no;=1+1;x"}
	return &adminv1.ListEventsResponse{Events: []*adminv1.Event{e}, Cursor: e.Seq, More: e.Seq < 2}, nil
}

func TestEventsAsCSV(t *testing.T) {
	v := newBed(t).signedIn(alice)
	of := func(person string) string {
		return "GET /download/events?filter=" + url.QueryEscape(`{"person":"`+person+`"}`)
	}
	text := v.want(200, of("bob"), "")
	if strings.Count(text, ",bob,") != 2 || strings.Count(text, "no;'=1+1;x") != 2 {
		t.Errorf("got %q", text)
	}
	v.contains(v.want(400, of("damaged"), ""), "would be incomplete")
}
