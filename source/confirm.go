package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/ship"
)

// confirmed asks the nodes of source.targets whether peer writes the group in this
// epoch. Its own word is not enough to make production read-only and write to its disks: any node's
// certificate would do for that, also of one that was removed or never let in.
func (c *contact) confirmed(ctx context.Context, peer pki.Identity, epoch redoubt.Epoch) error {
	err := c.anyTarget(ctx, c.hello(), func(addr string, w ship.Welcome) error {
		if w.Writer == peer.String() && w.Epoch == epoch {
			c.keepWelcome(w)
			return nil
		}
		err := fmt.Errorf("the node at %s reports that %s is the group's writer in epoch %d: %w", addr, w.Writer, w.Epoch, redoubt.ErrDenied)
		if failingBack := w.Epoch == epoch+1 && w.Writer == states.HostWriter(c.host.Name) && c.authority.Role().Mode == ModeReplica; failingBack {
			return complaint.Expected(err) // The node has reconnected while this host takes over.
		}
		return err
	})
	if err == nil {
		return nil
	}
	return &redoubt.Error{Op: "start reverse replication of group", Object: string(c.cfg.Name), Err: fmt.Errorf("the secondary site does not confirm that %s is the writer of epoch %d: %w", peer, epoch, err),
		Hint: "source.targets on this host must list nodes of the secondary site that sends the reverse replication"}
}

// Belongs returns nil if the secondary that this host ships to counts the node of this
// name among its members. Others with a node's certificate have nothing to say here.
func (h *Host) Belongs(ctx context.Context, name string) error {
	if at, ok := h.members.Load(name); ok && h.cfg.Now().Sub(at.(time.Time)) < memberAge {
		return nil
	}
	groups := h.Groups()
	if len(groups) == 0 {
		return &redoubt.Error{Op: "authorise node", Object: name, Err: fmt.Errorf("no group is running on this host, so it cannot ask the secondary site whether the connecting node is a member: %w", redoubt.ErrUnavailable), Hint: "run redoubt status on this host to see why"}
	}
	err := error(redoubt.ErrNotFound)
	for i := 0; i < len(groups) && errors.Is(err, redoubt.ErrNotFound); i++ { // of a group that it does not know the secondary says nothing
		err = groups[i].contact.anyTarget(ctx, groups[i].contact.hello(), func(addr string, w ship.Welcome) error {
			if slices.Contains(w.Nodes, name) {
				return nil
			}
			return fmt.Errorf("the node at %s reports that the node connecting to this host is not a member of the secondary site: %w", addr, redoubt.ErrDenied)
		})
	}
	if err != nil {
		return &redoubt.Error{Op: "authorise node", Object: name, Err: err, Hint: "source.targets on this host must list nodes of its secondary site"}
	}
	h.members.Store(name, h.cfg.Now())
	return nil
}

// memberAge is for how long a confirmation is good.
const memberAge = time.Minute

// anyTarget says h to the nodes of source.targets, and returns nil as soon as the answer of one is taken. All
// are asked at once, since after a disaster some do not answer.
func (c *contact) anyTarget(ctx context.Context, h ship.Hello, take func(addr string, w ship.Welcome) error) error {
	ctx, cancel := context.WithTimeout(ctx, 2*probeTimeout) // with a redirection
	defer cancel()
	targets := c.host.targets()
	said := make(chan error, len(targets))
	for _, addr := range targets {
		go func() {
			w, err := c.inquire(ctx, addr, h)
			if err == nil && w.Redirect != "" {
				w, err = c.inquire(ctx, w.Redirect, h)
			}
			if err == nil {
				err = take(addr, w)
			}
			said <- err
		}()
	}
	all := error(redoubt.ErrUnavailable)
	for range targets {
		err := <-said
		if err == nil {
			return nil
		}
		all = errors.Join(all, err)
	}
	return all
}

// inquire asks one master target about the group, and tells it nothing.
func (c *contact) inquire(ctx context.Context, addr string, h ship.Hello) (ship.Welcome, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := c.host.Dial(ctx, addr)
	if err != nil {
		return ship.Welcome{}, err
	}
	defer func() { _ = conn.Close() }()
	return ship.Probe(ctx, conn, h)
}
