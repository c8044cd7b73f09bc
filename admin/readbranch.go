package admin

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
)

// ReadBranch calls fn with the writes of a branch that a source keeps, in
// order. It checks that each is what its client once sent, and that none is
// missing at the end.
func (c *Client) ReadBranch(ctx context.Context, group redoubt.GroupID, id string, fn func([]redoubt.Write) error) error {
	request := &adminv1.StreamBranchRequest{Group: string(group), Id: id}
	return receive(ctx, c, adminv1connect.AdminServiceStreamBranchProcedure, c.StreamBranch, request, 0, corruptBranch, func(m *adminv1.StreamBranchResponse) (bool, error) {
		if m.GetEnd() {
			return true, nil
		}
		ws, err := toWrites(m.GetWrites())
		if err != nil {
			return false, err
		}
		return false, fn(ws)
	})
}

func toWrites(in []*adminv1.BranchWrite) ([]redoubt.Write, error) {
	out := make([]redoubt.Write, len(in))
	for i, m := range in {
		w := redoubt.Write{LSN: redoubt.LSN(m.GetLsn()), Time: m.GetTime(), Disk: redoubt.DiskID(m.GetDisk()), Kind: redoubt.Kind(m.GetKind()),
			Extent: redoubt.Extent{Off: m.GetOff(), Len: m.GetLen()}, Data: m.GetData(), CRC: m.GetCrc32C()}
		if len(w.Data) == 0 {
			w.Data = nil
		}
		if !w.Kind.Valid() || w.Data != nil && redoubt.Checksum(w.Data) != w.CRC {
			return nil, corruptBranch(fmt.Sprintf("the write at LSN %d has a wrong checksum or an unknown type", w.LSN))
		}
		out[i] = w
	}
	return out, nil
}

func corruptBranch(why string) error {
	return &redoubt.Error{Op: "read branch", Err: fmt.Errorf("the stream of writes is damaged: %s: %w", why, redoubt.ErrCorrupt), Hint: "try again; to check the branch, run `redoubt debug journal verify` on its directory on the protected host"}
}
