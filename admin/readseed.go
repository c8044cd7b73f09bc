package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
)

// ReadSeed streams a group's seed into w. silence bounds the wait for each message; 0: no bound.
func (c *Client) ReadSeed(ctx context.Context, group string, silence time.Duration, w io.Writer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence = cmp.Or(silence, math.MaxInt64)
	alarm := time.AfterFunc(silence, func() {
		cancel(&redoubt.Error{Op: "export a seed from", Object: c.target, Err: fmt.Errorf("the server sent no data for %s: %w", silence, redoubt.ErrUnavailable), Hint: "use --timeout to wait longer"})
	})
	defer alarm.Stop()
	st, err := c.ExportSeed(ctx, &adminv1.ExportSeedRequest{Group: group})
	if err == nil {
		defer st.Close()
		for st.Receive() && alarm.Stop() {
			if _, err := w.Write(st.Msg().GetData()); err != nil {
				return err
			}
			alarm.Reset(silence)
		}
		err = st.Err()
	}
	return cmp.Or(context.Cause(ctx), FromConnect(c.target, adminv1connect.AdminServiceExportSeedProcedure, err))
}
