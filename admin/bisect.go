package admin

import (
	"cmp"
	"context"
	"strings"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
)

// FindLastGood calls Bisect and returns its result. It passes the earlier messages to progress.
func (c *Client) FindLastGood(ctx context.Context, r *adminv1.BisectRequest, progress func(*adminv1.BisectResponse)) (out *adminv1.BisectResponse, err error) {
	err = receive(ctx, c, adminv1connect.AdminServiceBisectProcedure, c.Bisect, r, 0, corruptStream, func(m *adminv1.BisectResponse) (bool, error) {
		if out = m; m.GetProgress() != "" {
			progress(m)
		}
		return m.GetProgress() == "", nil
	})
	return out, err
}

// StepReason returns the last line of the script's output, or else the step's problem.
func StepReason(step *adminv1.BisectStep) string {
	output := strings.TrimSpace(step.GetOutputTail())
	return cmp.Or(output[strings.LastIndexByte(output, '\n')+1:], step.GetProblem())
}
