package sitesettings

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

func TestWhichRequestsContradictAFile(t *testing.T) {
	minute, hour := durationpb.New(time.Minute), durationpb.New(time.Hour)
	site := &Site{Settings: Settings{AlertHold: new(time.Second), AlertRepeat: new(time.Second), LockMax: new(time.Hour), Safeguards: Safeguards{Delay: new(time.Hour)}}}
	for _, c := range []struct {
		file  string
		prune bool
		call  proto.Message
		want  verdict
	}{
		{"groups: [{name: g, retention: every=60m}]", false, &adminv1.SetRetentionRequest{Group: "g", Policy: "every=1h"}, fulfils},
		{"groups: [{name: g, retention: every=2h}]", false, &adminv1.SetRetentionRequest{Group: "g", Policy: "every=1h"}, contradicts},
		{"groups: [{name: h, retention: every=2h}]", true, &adminv1.SetRetentionRequest{Group: "g", Policy: "every=1h"}, compatible},
		{"alerts: {hold: 1m}", false, &adminv1.SetAlertTimingRequest{Hold: minute, Repeat: hour}, fulfils},
		{"alerts: {hold: 1m}", false, &adminv1.SetAlertTimingRequest{Repeat: hour}, compatible},
		{"alerts: {hold: 1s}", false, &adminv1.SetAlertTimingRequest{Hold: minute}, contradicts},
		{"locks: {max: 1h}", false, &adminv1.SetLockSettingsRequest{Max: "2h"}, contradicts},
		{"locks: {max: 2h}", false, &adminv1.SetLockSettingsRequest{Max: "120m"}, fulfils},
		{"safeguards: {delay: 1h}", false, &adminv1.SetSafeguardsRequest{Delay: minute}, contradicts},
		{"safeguards: {approvers: [b, operator/a]}", false, &adminv1.SetSafeguardsRequest{Approvers: []string{"a", "b"}}, fulfils},
		{"safeguards: {approvers: [A@example.org, b]}", false, &adminv1.SetSafeguardsRequest{Approvers: []string{"a@example.org", "b"}}, fulfils},
		{"safeguards: {approvers: [a, b]}", false, &adminv1.SetSafeguardsRequest{NoApprovers: true}, contradicts},
		{"safeguards: {delay: 2h, approvers: []}", false, &adminv1.SetSafeguardsRequest{Approvers: []string{"a", "b"}}, compatible},
		{"safeguards: {approvers: []}", true, &adminv1.SetSafeguardsRequest{Approvers: []string{"a", "b"}}, contradicts},
		{"alerts: {channels: [{name: a, command: x}]}", false, &adminv1.DeleteAlertChannelRequest{Name: "a"}, contradicts},
		{"alerts: {channels: []}", true, &adminv1.DeleteAlertChannelRequest{Name: "a"}, fulfils},
		{"alerts: {channels: []}", false, &adminv1.PutAlertChannelRequest{Name: "a"}, compatible},
		{"alerts: {channels: []}", true, &adminv1.PutAlertChannelRequest{Name: "a"}, contradicts},
		{"archive: {bucket: /a}", false, &adminv1.RemoveArchiveRequest{}, contradicts},
		{"archive: {}", true, &adminv1.SetArchiveRequest{}, contradicts},
		{"vcenter: {address: a, user: u, password: {env: P}}", false, &adminv1.DisconnectVCenterRequest{}, contradicts},
		{"shares: []", true, &adminv1.ShareDiskRequest{Group: "g", Disk: "d"}, contradicts},
		{"links: []", true, &adminv1.ShareDiskRequest{Group: "g", Disk: "d"}, compatible},
	} {
		p := &planner{Options: Options{Prune: c.prune}, want: &mustParse(t, "version: 1\n"+c.file).Settings, site: site}
		body, _ := proto.Marshal(c.call)
		_, got, err := p.judge(t.Context(), &adminv1.PendingSetting{Request: &adminv1.HeldRequest{Method: calls.MethodOf(c.call)}, Call: body})
		if got != c.want || err != nil {
			t.Errorf("%s, prune %v, %T %[3]v: got %d and %v, want %d", c.file, c.prune, c.call, got, err, c.want)
		}
	}
}
