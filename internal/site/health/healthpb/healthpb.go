// Package healthpb converts health reasons to and from the messages of the admin RPC. It is apart
// from package health so that the data path does not depend on the RPC.
package healthpb

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// Messages returns the reasons as the RPC has them.
func Messages(all ...health.Reason) (out []*adminv1.HealthReason) {
	for _, r := range all {
		m := &adminv1.HealthReason{Level: r.Level, Code: r.Code, Text: r.Text, Hint: r.Hint, Page: health.Page(r.Code), ReportedBy: r.ReportedBy}
		if !r.StaleSince.IsZero() {
			m.StaleSince = timestamppb.New(r.StaleSince)
		}
		out = append(out, m)
	}
	return out
}

// Reasons is the inverse of Messages.
func Reasons(all []*adminv1.HealthReason) (out []health.Reason) {
	for _, m := range all {
		r := health.Reason{Level: m.Level, Code: m.Code, Text: m.Text, Hint: m.Hint, ReportedBy: m.ReportedBy}
		if m.StaleSince != nil {
			r.StaleSince = m.StaleSince.AsTime()
		}
		out = append(out, r)
	}
	return out
}
