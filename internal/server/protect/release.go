package protect

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/bootcheck"
)

// Released is the result of Release. Its JSON is what the command prints.
type Released struct {
	Group redoubt.GroupID `json:"group"`
	Local bool            `json:"local"` // the computer is not the server, so the group is unchanged
}

// ReleaseOptions say how to release a server.
type ReleaseOptions struct {
	DryRun bool
	Remote bool // the secondary site asks, so the computer must not leave it
}

// Release ends the server's protection. Any other computer with the server's disks leaves the site
// instead, without contacting it.
func (h *Host) Release(ctx context.Context, o ReleaseOptions) (Released, error) {
	r, err := server.ReadRecord(h.Config.DataDir)
	if err != nil {
		return Released{}, err
	} else if r == nil {
		return Released{}, effect.Needless(releasing.refuse(redoubt.ErrNotFound, "run redoubt status to see this host's groups", "the server is not protected"))
	}
	id, err := h.System.ID()
	if err != nil {
		return Released{}, err
	}
	out := Released{Group: r.Group, Local: h.System.IsCopy() || id != r.Hardware || r.Fenced}
	switch {
	case !out.Local:
		err = h.deleteGroup(ctx, r.Group, o.DryRun)
	case !o.Remote:
		err = h.leave(ctx, r, o.DryRun)
	case r.Fenced:
		err = releasing.failedOver(r.Group)
	default:
		err = releasing.refuse(redoubt.ErrState, "run redoubt server release on that computer", "the computer is a copy or a clone of the protected server")
	}
	if err != nil || o.DryRun {
		return out, err
	}
	if err := bootcheck.RestoreInitramfsSettings(h.System); err != nil {
		return out, err
	}
	return out, h.remove(ctx)
}

func (h *Host) deleteGroup(ctx context.Context, group redoubt.GroupID, dryRun bool) error {
	switch g, err := h.status(ctx, group); {
	case errors.Is(err, redoubt.ErrNotFound):
		return nil
	case err != nil:
		return err
	case g.ReadOnly:
		return releasing.failedOver(group)
	case dryRun:
		h.Say("group %s is deleted on the server, and the tracking of writes and the check at boot are removed", group)
		h.Say("its recovery points stay at the secondary site")
		return nil
	}
	r, err := ask(ctx, h, h.Daemon.DeleteGroup, &adminv1.DeleteGroupRequest{Group: string(group)})
	if errors.Is(err, redoubt.ErrState) || errors.Is(err, redoubt.ErrUnavailable) { // the disks have every write, so the site is not needed
		r, err = ask(ctx, h, h.Daemon.DeleteGroup, &adminv1.DeleteGroupRequest{Group: string(group), Force: true})
	}
	h.Warn(r.GetWarnings()...)
	return err
}

// leave takes the server's identity from this computer. Without the record, nothing else would keep
// its daemon from connecting to the site as the server.
func (h *Host) leave(ctx context.Context, r *server.Record, dryRun bool) error {
	key := filepath.Join(h.Config.Identity, pki.NodeKeyFile)
	h.Say("this computer is not the protected server, so group %s stays as it is; redoubtd will be disabled here, and its key renamed to %s.released", r.Group, key)
	if r.Fenced {
		h.Warn("the server has failed over, and this computer will start its services again, with outdated data and the same addresses")
	} else if h.System.IsCopy() {
		h.Warn("a failback from this copy would restore a server that is not protected")
	}
	if dryRun {
		return nil
	} else if !h.Agrees(ctx) {
		return releasing.refuse(redoubt.ErrState, "nothing was changed; use --yes to skip the confirmation", "the command was not confirmed")
	}
	if _, err := h.Run(ctx, "", "systemctl", "disable", "--now", "redoubtd.service"); err != nil {
		return err
	}
	if err := os.Rename(key, key+".released"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return vfs.OS.SyncDir(h.Config.Identity)
}

// remove deletes the record last, so that a failed attempt can be repeated.
func (h *Host) remove(ctx context.Context) error {
	if err := h.Uninstall(ctx, h.Config); err != nil {
		return err
	}
	if err := h.restartDaemon(ctx); err != nil { // it still has the tracker's maps, and the rights to load programs
		return err
	}
	return server.RemoveRecord(h.Config.DataDir)
}
