package admin

import (
	"errors"
	"net/http"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestWhatARequestAccepts(t *testing.T) {
	list := []*adminv1.Consequence{
		{Id: "clients-1", Kind: KindClients, NeedsAcceptance: true},
		{Id: "writes-1", Kind: KindWrites, NeedsAcceptance: true},
		{Id: "notice-1", Kind: KindNotice},
	}
	forwarded := http.Header{viaHeader: {"t1"}}
	sendAccepted(t.Context(), forwarded)
	for name, c := range map[string]struct {
		header http.Header
		open   int
	}{
		"nothing":            {http.Header{}, 2},
		"another ID":         {http.Header{acceptHeader: {"clients-2"}}, 2},
		"one kind":           {http.Header{acceptHeader: {"writes"}}, 1},
		"an ID and a kind":   {http.Header{acceptHeader: {"clients-1, writes"}}, 0},
		"all":                {http.Header{acceptHeader: {"all"}}, 0},
		"forwarded":          {forwarded, 2},
		"forwarded by 0.6.0": {http.Header{viaHeader: {"t1"}}, 0},
	} {
		err := RequireAccepted(withAccepted(t.Context(), c.header), "fail over", "g", list)
		open := 0
		if refusal, ok := errors.AsType[*ConsentError](FromConnect("t1", "Failback", ToConnect("Failback", err))); ok {
			open = len(refusal.Consequences)
		}
		if open != c.open {
			t.Errorf("%s: %d consequences are not accepted, want %d: %v", name, open, c.open, err)
		}
	}
}
