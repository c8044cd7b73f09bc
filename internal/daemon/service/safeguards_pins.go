package service

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/safeguard/suspicion"
	"github.com/redoubt-dr/redoubt/timeline"
)

// A call that removes or shortens a pin takes effect at once, because scripts reuse the names of
// pins. A stand-in pin named after the request keeps the point, and what waits is its removal.

func pinKey(group, name string) string { return "pin/" + group + "/" + name }

// operatorPin returns a pin of the kind that operators set and remove.
func operatorPin(c *catalog.Catalog, group, name string) (timeline.Pin, bool) {
	for _, p := range c.Retention(redoubt.GroupID(group)).Pins {
		if p.Name == name && p.Kind == timeline.PinOperator {
			return p, true
		}
	}
	return timeline.Pin{}, false
}

func guardUnpin(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	q := c.request.(*adminv1.UnpinPointRequest)
	p, ok := operatorPin(c.catalog(), q.GetGroup(), q.GetName())
	if !c.rules.On() || !ok {
		return c.next(ctx)
	}
	out := connect.NewResponse(&adminv1.UnpinPointResponse{})
	pending, err := c.requestStore.Find(func(r *requests.Request) bool {
		return r.State == requests.Pending && r.Key == pinKey(q.GetGroup(), p.Name)
	})
	switch {
	case err != nil:
		return nil, err
	case pending != nil:
		return c.announce(out, pending), nil
	case len(c.catalog().Retention(redoubt.GroupID(q.GetGroup())).Pins) >= catalog.MaxPins: // There is no room for a stand-in.
		return c.postponeUnpin(ctx, requests.NewID(), q.GetGroup(), p.Name, p, out)
	}
	return c.keepPinned(ctx, q.GetGroup(), p)
}

func guardPin(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	q := c.request.(*adminv1.PinPointRequest)
	p, ok := operatorPin(c.catalog(), q.GetGroup(), q.GetName())
	until := admin.ToNanos(q.GetUntil())
	if !c.rules.On() || !ok || !endsSooner(until, p.Until) {
		return c.next(ctx)
	}
	return c.keepPinned(ctx, q.GetGroup(), p)
}

func guardCloseSuspicion(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	q := c.request.(*adminv1.CloseSuspicionRequest)
	p, ok := operatorPin(c.catalog(), q.GetGroup(), (&suspicion.Suspicion{Number: q.GetNumber()}).PinName())
	if !c.rules.On() || !ok || !q.GetFalseAlarm() {
		return c.next(ctx)
	}
	return c.keepPinned(ctx, q.GetGroup(), p)
}

// endsSooner compares the ends of two pins, of which 0 means never.
func endsSooner(a, b int64) bool { return a != 0 && (b == 0 || a < b) }

// keepPinned carries out a call that releases p, and keeps its point with a stand-in.
func (c *guardedCall) keepPinned(ctx context.Context, group string, p timeline.Pin) (connect.AnyResponse, error) {
	id, standIn := requests.NewID(), p
	standIn.Name = "unpinned-" + id
	if _, err := c.site.Node.Propose(ctx, catalog.SetPin{Group: redoubt.GroupID(group), Pin: standIn}); err != nil {
		return nil, explainPinLimit(err, group, len(c.catalog().Retention(redoubt.GroupID(group)).Pins))
	}
	out, err := c.next(ctx)
	if err == nil {
		out, err = c.postponeUnpin(ctx, id, group, p.Name, standIn, out)
	}
	if err != nil {
		_ = c.restorePin(ctx, group, p.Name, standIn.Name) // At worst the stand-in stays.
	}
	return out, err
}

func (c *guardedCall) postponeUnpin(ctx context.Context, id, group, name string, kept timeline.Pin, out connect.AnyResponse) (connect.AnyResponse, error) {
	return c.postpone(ctx, "UnpinPoint", &adminv1.UnpinPointRequest{Group: group, Name: kept.Name}, requests.Request{
		ID: id, Summary: fmt.Sprintf("release recovery point %s of group %s, which the pin %s kept", kept.Position, group, name),
		Key: pinKey(group, kept.Name), Subject: map[string]string{"pin": kept.Name, "was": name, "state": pinState(kept)},
	}, out)
}

func pinState(p timeline.Pin) string { return fmt.Sprint(p.Position, " ", p.Until) }

func pinChanged(s *Service, r *requests.Request) string {
	g, why := s.sameGroup(r)
	if p, _ := operatorPin(s.router.target.Node.Catalog(), string(g.ID), r.Subject["pin"]); why == "" && pinState(p) != r.Subject["state"] {
		return "the pin has ended or was changed"
	}
	return why
}

// undoUnpin restores a pin, and reopens the suspicion whose dismissal removed it. It returns what
// the operator should know.
func (s *heldRequests) undoUnpin(ctx context.Context, g *catalog.Group, name, standIn string) string {
	var notes []string
	if number, ok := strings.CutPrefix(name, suspicion.PinPrefix); ok {
		if reopened, err := suspicion.Reopen(ctx, s.site.Node, g, name); err != nil {
			notes = append(notes, fmt.Sprintf("suspicion %s of group %s cannot be reopened, so latest-clean may select encrypted data: %v", number, g.ID, err))
		} else if reopened {
			notes = append(notes, fmt.Sprintf("suspicion %s of group %s is open again", number, g.ID))
		}
	}
	if s.restorePin(ctx, string(g.ID), name, standIn) != nil {
		notes = append(notes, fmt.Sprintf("the pin %s of group %s cannot be restored, so the pin %s keeps the recovery point", name, g.ID, standIn))
	}
	return strings.Join(notes, "; ")
}

// restorePin gives a point its pin back, and removes the stand-in. If the name now belongs to
// another point, it returns an error, and the stand-in stays.
func (s *heldRequests) restorePin(ctx context.Context, group, name, standIn string) error {
	id := redoubt.GroupID(group)
	p, ok := operatorPin(s.site.Node.Catalog(), group, standIn)
	if !ok || name == standIn {
		return nil
	}
	if now, ok := operatorPin(s.site.Node.Catalog(), group, name); ok && endsSooner(p.Until, now.Until) {
		p.Until = now.Until
	}
	p.Name = name
	if _, err := s.site.Node.Propose(ctx, catalog.SetPin{Group: id, Pin: p}); err != nil {
		return err
	}
	if _, err := s.site.Node.Propose(ctx, catalog.RemovePin{Group: id, Name: standIn}); !errors.Is(err, redoubt.ErrNotFound) {
		return err
	}
	return nil
}
