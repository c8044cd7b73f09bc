package alert

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"strconv"
	"testing"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	secretkey "github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
)

type testKeys struct{ secretkey.Key }

func (k testKeys) Seal(message []byte, label string) ([]byte, error) {
	return k.Key.Seal(message, label), nil
}

// recordUpgrade notes that all nodes can open sealed channels.
func (s *testSite) recordUpgrade() {
	d := catalog.Document{Kind: "cluster", Name: "command-set", Body: []byte(strconv.Itoa(sealingCommandSet))}
	_, err := s.Propose(s.t.Context(), catalog.PutDocuments{Documents: []catalog.Document{d}})
	must(s.t, err)
}

func sealingSite(t *testing.T) (*testSite, Keys) {
	s := newTestSite(t)
	s.recordUpgrade()
	return s, testKeys{secretkey.NewKey()}
}

func TestChannelsAreSealedOnceAllNodesAreUpgraded(t *testing.T) {
	web := inbox.Web(t, inbox.Options{})
	s, ring := newTestSite(t), testKeys{secretkey.NewKey()}
	hook := &request{Url: web.Addr + "/" + secret, User: secret, Password: secret}
	s.replace(hook, ring)
	inClear := func() bool {
		must(t, keepTidy(t.Context(), s, ring))
		return bytes.Contains(s.Catalog().Document(settingsTable.Kind, single).Body, []byte(secret))
	}
	if !inClear() {
		t.Fatal("a channel is sealed while older nodes may have to use it")
	}
	spare := newTestSite(t, hook).Catalog()
	if s.recordUpgrade(); inClear() {
		t.Fatal("the secrets are still in clear")
	}
	if differs, err := SecretsDiffer(s.Catalog(), ring, hook); differs || err != nil {
		t.Errorf("the sealed secrets differ: %t, %v", differs, err)
	}
	delivers := func(transport *Transport) bool {
		out, err := View{s.Catalog()}.Test(t.Context(), transport, "")
		must(t, err)
		return out.Results[0].Error == ""
	}
	transport := newTransport()
	if transport.Keys = ring; !delivers(transport) {
		t.Error("a sealed channel does not deliver")
	}
	if transport.Keys = (testKeys{secretkey.NewKey()}); delivers(transport) {
		t.Error("a node without the keys delivers")
	}
	if transport.spare.Store(spare); !delivers(transport) {
		t.Error("a node without the keys does not use its watchdog's copy")
	}
	for _, m := range web.Attempts() {
		if m.Header.Get("Authorization") != web.Attempts()[0].Header.Get("Authorization") || len(web.Attempts()) != 2 {
			t.Errorf("a placeholder was sent: %v", m.Header)
		}
	}
}

func TestAWatchdogEncryptsTheFileOfAnEarlierVersion(t *testing.T) {
	fsys, log := vfs.NewMem(), slog.New(slog.DiscardHandler)
	body := newTestSite(t, &request{Url: "https://example.org/" + secret}).Catalog().Document(settingsTable.Kind, single).Body
	must(t, fileFormat.Write(fsys, "/alerts", []fileEntry{{settingsTable.Kind, single, json.RawMessage(body)}}))
	for range 2 {
		s, err := openFileStore(fsys, "/alerts", "/key", log)
		must(t, err)
		must(t, s.Amend(t.Context(), func(*catalog.Catalog) ([]catalog.Document, error) { return nil, nil }))
		file, err := vfs.ReadFile(fsys, "/alerts", 1<<20)
		must(t, err)
		if got := s.Catalog().Document(settingsTable.Kind, single).Body; !bytes.Equal(got, body) || bytes.Contains(file, []byte(secret)) {
			t.Fatalf("the file %s has the channels %s", file, got)
		}
	}
}
