package alert

import (
	"context"
	"reflect"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

type localStore struct{ *catalog.Local }

func (s localStore) Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error {
	docs, err := decide(s.Catalog())
	if err == nil {
		_, err = s.Propose(ctx, catalog.PutDocuments{Documents: docs})
	}
	return err
}

func TestExportedChannelsComeBackEqual(t *testing.T) {
	channels := []*adminv1.PutAlertChannelRequest{
		{Recipients: []string{`"Müller, A" <a@example.org>, b@example.org`}, Smtp: "mail.example.org:465", User: "u", Password: "p", Reports: new(false)},
		{Url: "https://u:p@example.org/hook", Format: "slack", Level: "critical", Hosts: "a,b"},
		{HeartbeatUrl: "https://example.org/ping"},
		{Script: "page"},
	}
	var stored [2]*settings
	for i := range stored {
		store := localStore{catalog.NewLocal()}
		for _, r := range channels {
			if _, err := PutChannel(t.Context(), store, r, PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		stored[i], _ = loadSettings(store.Catalog())
		channels, _ = Export(store.Catalog(), nil)
	}
	if len(channels) != 4 || !reflect.DeepEqual(stored[0], stored[1]) {
		t.Errorf("%+v came back as %+v", stored[0], stored[1])
	}
}
