package sitesettings

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/timeline"
)

func TestARestoreGrantsNothingUnasked(t *testing.T) {
	id, err := secret.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	lost := mustParse(t, example(t)).Settings
	lost.Shares = nil // Their step needs a node.
	sealed, err := new(sealer).seal(lost.Access, 1, accessLabel, func() (secret.Recipient, error) { return id.Recipient(), nil })
	if err != nil {
		t.Fatal(err)
	}
	// An intruder has changed the address beside the sealed password.
	lost.VCenter.Address, lost.VCenter.Password = "intruder.example.org", ""
	stored, _ := json.Marshal(Settings{Safeguards: lost.Safeguards, Forwarding: lost.Forwarding, Access: lost.Access, SealedAccess: sealed})
	if strings.Contains(string(stored), "hunter2") {
		t.Fatalf("the archive has a secret: %s", stored)
	}
	client, err := admin.Dial("unix:"+t.TempDir()+"/unused", nil) // The steps are not applied.
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	newSite := func(delay time.Duration, approvers ...string) *Site {
		return &Site{client: client, Settings: Settings{Archive: &Archive{}, Safeguards: Safeguards{&delay, approvers}, Forwarding: &Forwarding{To: events.Off}, Access: Access{VCenter: &VCenter{}}}}
	}
	const vcenter, forwarding = "redoubt@vsphere.local at vcenter.example.org", "tls://syslog.example.org"
	for _, c := range []struct {
		site    *Site
		granted bool
		want    []string
		manual  string
	}{
		{newSite(7 * timeline.Day), false, []string{"delay 14d, approvers none"}, "--grant-access"},
		{newSite(7 * timeline.Day), true, []string{forwarding, vcenter, "14d", "delay 14d, approvers keeper/carol,operator/alice,operator/bob"}, ""},
		{newSite(30*timeline.Day, "operator/x", "operator/y"), true, []string{forwarding, vcenter}, "shorter delay"},
	} {
		var archived Settings
		if err := json.Unmarshal(stored, &archived); err != nil {
			t.Fatal(err)
		}
		steps, manual := archived.Restore(t.Context(), c.site, id, RestoreOptions{GrantAccess: c.granted})
		var got []string
		for _, s := range steps {
			got = append(got, s.Value)
		}
		if !slices.Equal(got, c.want) || !strings.Contains(strings.Join(manual, "\n"), c.manual) {
			t.Errorf("granted: %v: restored %q and listed %q; want %q and %q", c.granted, got, manual, c.want, c.manual)
		}
	}

	shares := mustParse(t, example(t)).Settings
	if manual := shares.withholdAccess(newSite(0), false); shares.Shares != nil || !strings.Contains(strings.Join(manual, "\n"), "db-standby") {
		t.Errorf("%v is restored, and %q is not", shares.Shares, manual)
	}
}
