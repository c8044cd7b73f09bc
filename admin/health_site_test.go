package admin

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// certified is a node with one certificate that ends after d.
func certified(kind string, d time.Duration) Site {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	return Site{Now: now, Certificates: []*adminv1.Certificate{{Kind: kind, Holder: "target/t1", Expires: timestamppb.New(now.Add(d))}}}
}

func TestFullNodeSaysWhatItNeeds(t *testing.T) {
	const want = "the node continues by itself once 256 MiB are free: enlarge"
	full := &adminv1.ClusterNode{Id: "t2", State: "active", Alive: true, Room: "none", NeededBytes: 256 << 20}
	if r := SiteHealth(Site{Nodes: []*adminv1.ClusterNode{full}}).Reasons; len(r) != 1 || !strings.HasPrefix(r[0].Hint, want) {
		t.Errorf("got %v, want the hint %q", r, want)
	}
}

func TestSiteHealth(t *testing.T) {
	node := func(room, state string) []*adminv1.ClusterNode {
		return []*adminv1.ClusterNode{{Id: "t1", State: "active", Self: true, FreeBytes: proto.Uint64(1 << 40)}, {Id: "t2", State: state, Alive: true, Room: room, FreeBytes: proto.Uint64(5 << 20), SizeBytes: 9 << 20}}
	}
	silent := func(state string, d time.Duration) Site {
		now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
		return Site{Now: now, Nodes: []*adminv1.ClusterNode{{Id: "t3", State: state, LastContact: timestamppb.New(now.Add(-d))}}}
	}
	for name, c := range map[string]struct {
		site Site
		want string // level, code, and what the text says
	}{
		"a founder waits":           {Site{Founding: "t2 is silent"}, "Critical not-founded none has an existing Raft log: t2 is silent"},
		"well":                      {Site{Nodes: node("", "active")}, "Normal"},
		"nearly full":               {Site{Nodes: node("low", "active")}, "Warning no-room the disk of node t2 is nearly full: 5 MiB of 9 MiB are free"},
		"full":                      {Site{Nodes: node("none", "active")}, "Critical no-room the disk of node t2 is full and cannot store more shards: 5 MiB of 9 MiB are free"},
		"a node restarts":           {silent("active", 14*time.Second), "Normal"},
		"a node is away":            {silent("active", time.Minute), "Warning node-away node t3 has not responded since 2026-12-31T23:59:00Z"},
		"a node is revoked":         {Site{Nodes: silent("active", time.Minute).Nodes, Revoked: []string{"t3"}}, "Warning node-away node t3 is revoked"},
		"a needed node leaves":      {Site{Nodes: []*adminv1.ClusterNode{{Id: "t3", State: "draining", NeededSegments: 2}}}, "Critical node-away cannot be removed: 2 segments cannot be read or rebuilt"},
		"a removed node is away":    {silent("removed", time.Minute), "Normal"},
		"full and gone":             {Site{Nodes: node("none", "removed")}, "Normal"},
		"alone":                     {Site{NoMajority: 2 * time.Minute, Silent: []string{"t2", "t3"}}, "Critical no-majority has had no quorum for 2m0s (no response from t2, t3)"},
		"a certificate for long":    {certified("node", 31*24*time.Hour), "Normal"},
		"a certificate for a month": {certified("node", 30*24*time.Hour-time.Minute), "Warning certificate the certificate of target/t1 expires on 2027-01-30, in 29 days"},
		"for a week":                {certified("peer", 7*24*time.Hour-time.Minute), "Critical certificate the certificate of target/t1 expires on 2027-01-07, in 6 days"},
		"ended":                     {certified("authority", -time.Minute), "Critical certificate the certificate of the CA target/t1 expired on 2026-12-31"},
		"a key for everybody":       {Site{OpenKey: "/etc/node.key"}, "Warning open-key every local user can read this daemon's private key"},
		"alone among others":        {Site{NoMajority: time.Minute}, "Critical no-majority has had no quorum for 1m0s:"},
	} {
		h := SiteHealth(c.site)
		got := h.Level
		for _, r := range h.Reasons {
			got += " " + r.Code + " " + r.Text
			if r.Hint == "" {
				t.Errorf("%s: no hint", name)
			}
		}
		for i, part := range strings.SplitN(c.want, " ", 3) {
			if i < 2 && !strings.HasPrefix(got, part) && !strings.Contains(got, " "+part+" ") || !strings.Contains(got, part) {
				t.Errorf("%s: %q, want %q", name, got, c.want)
			}
		}
		// What holds for the node holds for each of its groups.
		g := Health(&adminv1.Group{Id: "db", State: "Protected"}, Beside{Site: h.Reasons})
		if g.Level != h.Level || len(g.Reasons) != len(h.Reasons) {
			t.Errorf("%s: the group is %s", name, g.Level)
		}
	}
}
