package main

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/plan"
)

// Released versions store or send these texts, and code decides by comparing them. If this test
// fails, restore the text in the code; do not change it here.
func TestStoredTextsAreRecognised(t *testing.T) {
	const damage = "possible data damage: the disks, and recovery points and branches after 1:7, may be wrong even if the sites are equal: a cause"
	damaged := trust.Status{State: trust.Damaged, After: redoubt.Position{Epoch: 1, LSN: 7}, Cause: "a cause"}
	_, warnings := plan.SplitHint("a hint\nwarning: a warning")
	waits, _ := requests.Rules{}.Describe(&requests.Request{ID: "r1", By: "alice", Summary: "delete g"}, time.Time{})
	for what, ok := range map[string]bool{
		"a warning of damage":          trust.Status{}.Or(damage) == damaged && damaged.String() == damage,
		"the warnings of a plan step":  slices.Equal(warnings, []string{"a warning"}),
		"a CA whose key is on a node":  pki.OfSite(&x509.Certificate{Subject: pkix.Name{OrganizationalUnit: []string{"secondary site"}}}),
		"a held request (for held.ts)": strings.HasPrefix(waits, "request r1 of alice to delete g waits "),
	} {
		if !ok {
			t.Errorf("the text of %s differs from that of the released versions", what)
		}
	}
}
