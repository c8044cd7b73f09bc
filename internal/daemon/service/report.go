package service

import (
	"context"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/report"
)

// reports answers for the weekly report.
type reports struct {
	reporter *report.Reporter // nil without the role target
}

func newReports(here *secondary) reports {
	t := here.target
	if t == nil {
		return reports{}
	}
	return reports{report.New(report.Options{
		Cluster: t.Node, Logger: here.node.Logger, Site: here.node.Credentials.SiteName,
		Groups:    func() []*adminv1.Group { return here.groups("") },
		Forecast:  t.Store.Retention().ForecastSite,
		Addresses: func() ([]*adminv1.MachineAddresses, error) { return t.machineAddresses("") },
	})}
}

// GetReport returns the report of a week.
func (s reports) GetReport(ctx context.Context, r *adminv1.GetReportRequest) (*adminv1.GetReportResponse, error) {
	var week time.Time
	if r.GetWeek() != nil {
		week = r.GetWeek().AsTime()
	}
	return s.reporter.Build(ctx, week)
}
