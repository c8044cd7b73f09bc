package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/bootloader"
	"github.com/redoubt-dr/redoubt/internal/server/register"
	"github.com/redoubt-dr/redoubt/internal/server/rescueimage"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// loaderWait bounds the reading of a server's boot loaders.
const loaderWait = 30 * time.Second

// firmwareOf returns the hardware that a server fails back to, as the server or its rescue system last
// described it. It returns nil if the group is not a server that starts with UEFI.
func (t *Target) firmwareOf(id redoubt.GroupID) *server.Hardware {
	c := t.Node.Catalog()
	g, _ := c.Group(id)
	d, _ := register.Description(c, g) // Health reports an unreadable description.
	if d == nil || !d.Hardware.UEFI {
		return nil
	}
	h := d.Hardware
	if record, _ := t.Guests.VM(id); record != nil && record.Hardware != nil && !d.Restored { // A description that an earlier version stored may lack it.
		h.SecureBoot = h.SecureBoot || record.Hardware.SecureBoot
	}
	return &h
}

// findLoaders reads the failed-over disks, because the copy may have replaced its loaders.
func (t *Target) findLoaders(ctx context.Context, id redoubt.GroupID, h *server.Hardware) (chain bootloader.Chain, _ error) {
	ctx, cancel := context.WithTimeout(ctx, loaderWait)
	defer cancel()
	err := t.Dispatcher.ReadDisks(ctx, id, func(disks []*io.SectionReader) (err error) {
		chain, err = bootloader.Find(disks, h.BootEntry)
		return err
	})
	return chain, err
}

// checkLoader checks that the server's firmware can start the loaders that the failback brings back.
// The rescue system checks the type of the firmware.
func (p *preflight) checkLoader(ctx context.Context) {
	h := p.target.firmwareOf(p.id)
	if h == nil || p.joins {
		return
	}
	chain, err := p.target.findLoaders(ctx, p.id, h)
	var obstacle string
	switch {
	case errors.Is(err, bootloader.ErrMissing):
		obstacle = err.Error()
	case err != nil:
		p.warn("loader", "cannot check the server's boot loader: "+vm.Printable(err.Error()), "")
		return
	case h.SecureBoot:
		if why := chain.Refusal(bootloader.Revocations(h.Revocations)); why != "" {
			obstacle = "Secure Boot would refuse its boot loader: " + why
		}
	}
	const fix = "install the distribution's current signed shim and GRUB in the running copy, run sync there,"
	switch text := "the server would not start, because " + vm.Printable(obstacle); {
	case obstacle == "":
		p.pass("loader", "the disks have the server's boot loader, %s%s", vm.Printable(chain.String()), grubGeneration(chain))
	case p.request.GetForce() || p.request.GetNoMachine():
		p.warn("loader", text, fix+" and repeat the check")
	default:
		p.refuse("loader", redoubt.ErrState, text, "the copy was not shut down; "+fix+" and repeat the failback, or add --force to try anyway")
	}
}

// grubGeneration returns what an operator compares with the warning of an image that was built elsewhere.
func grubGeneration(chain bootloader.Chain) string {
	if n := chain[len(chain)-1].Generation("grub"); n > 0 {
		return fmt.Sprintf(", with GRUB's SBAT generation %d", n)
	}
	return ""
}

// checkRevocation fails if a start of this node's rescue image would revoke the server's loaders. It
// passes if they cannot be identified, which checkLoader reports.
func (v *vmSite) checkRevocation(ctx context.Context, id redoubt.GroupID) error {
	h := v.target.firmwareOf(id)
	if h == nil || !h.SecureBoot {
		return nil
	}
	shim, err := rescueimage.Shim(v.rescueRoot())
	now := bootloader.Revocations(h.Revocations)
	if err != nil || now.After(shim) == now {
		return err
	}
	chain, err := v.target.findLoaders(ctx, id, h)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, redoubt.ErrUnavailable) {
		return &redoubt.Error{Op: "read the boot loader of server", Object: string(id), Err: redoubt.NewRemoteError(err.Error(), redoubt.ErrUnavailable)}
	} else if err != nil || chain.Refusal(now) != "" {
		return ctx.Err()
	}
	why := chain.Refusal(now.After(shim))
	if why == "" {
		return nil
	}
	return &redoubt.Error{Op: "build a rescue image for", Object: string(id),
		Err: redoubt.NewRemoteError("a rescue image with "+shim.Path+" would revoke the server's boot loader: "+vm.Printable(why), redoubt.ErrState),
		Hint: "upgrade shim and GRUB in the running copy and run sync there, or copy an older signed shim of the node's distribution to " +
			rescueimage.ChosenShimPath(v.rescueRoot()) + " on each node"}
}

func (v *vmSite) rescueRoot() string { return cmp.Or(v.status.node.Config.Target.RescueRoot, "/") }

// silentSinceFailback warns of a server that has not reported since its rescue system released the
// disks. It may have started, and may not learn of a failover.
func (s *failovers) silentSinceFailback(id redoubt.GroupID) []string {
	c := s.target.Node.Catalog()
	g, _ := c.Group(id)
	if d, _ := register.Description(c, g); d == nil || !d.Restored || !states.Writer(g.Writer).IsHost() {
		return nil
	}
	return []string{"the server has not reported since its failback; if it starts and cannot reach this site, it runs beside its copy, so make sure that it is off"}
}
