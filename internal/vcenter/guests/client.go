package guests

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// A Client is like a vcenter.Client with the site's connection, and records an event for each change
// that it makes and for each attempt that fails.
type Client struct {
	site   *Site
	group  redoubt.GroupID
	person string
}

// Client returns a client that acts on the VM of a group on behalf of person.
func (s *Site) Client(group redoubt.GroupID, person string) Client { return Client{s, group, person} }

// Check is vcenter.Client.Check.
func (c Client) Check(ctx context.Context) (about vcenter.About, err error) {
	err = c.site.call(ctx, func(api API) (err error) {
		about, err = api.Check(ctx)
		return err
	})
	return about, err
}

// Describe is vcenter.Client.Describe.
func (c Client) Describe(ctx context.Context, vm vcenter.Ref) (d vcenter.Description, err error) {
	err = c.site.call(ctx, func(api API) (err error) {
		d, err = api.Describe(ctx, vm)
		return err
	})
	return d, err
}

// PowerOff is vcenter.Client.PowerOff.
func (c Client) PowerOff(ctx context.Context, vm vcenter.Ref) ([]vcenter.Change, error) {
	return c.change(ctx, vcenter.ChangePowerOff, vm, func(api API) ([]vcenter.Change, error) { return api.PowerOff(ctx, vm) })
}

// PowerOn is vcenter.Client.PowerOn.
func (c Client) PowerOn(ctx context.Context, vm vcenter.Ref) ([]vcenter.Change, error) {
	return c.change(ctx, vcenter.ChangePowerOn, vm, func(api API) ([]vcenter.Change, error) { return api.PowerOn(ctx, vm) })
}

// BootImage is vcenter.Client.BootImage.
func (c Client) BootImage(ctx context.Context, vm vcenter.Ref, file string) ([]vcenter.Change, error) {
	return c.change(ctx, vcenter.ChangeAttach, vm, func(api API) ([]vcenter.Change, error) { return api.BootImage(ctx, vm, file) })
}

// RestoreBoot is vcenter.Client.RestoreBoot.
func (c Client) RestoreBoot(ctx context.Context, vm vcenter.Ref, saved vcenter.Boot) ([]vcenter.Change, error) {
	return c.change(ctx, vcenter.ChangeRestoreBoot, vm, func(api API) ([]vcenter.Change, error) { return api.RestoreBoot(ctx, vm, saved) })
}

// Create is vcenter.Client.Create. Call Site.Replace with its result.
func (c Client) Create(ctx context.Context, hardware vcenter.Hardware, key string) (vm vcenter.Ref, changes []vcenter.Change, err error) {
	changes, err = c.change(ctx, vcenter.ChangeCreate, vcenter.Ref{}, func(api API) (made []vcenter.Change, err error) {
		vm, made, err = api.Create(ctx, hardware, key)
		return made, err
	})
	return vm, changes, err
}

// CheckCreate is vcenter.Client.CheckCreate.
func (c Client) CheckCreate(ctx context.Context, hardware vcenter.Hardware, key string) error {
	return c.site.call(ctx, func(api API) error { return api.CheckCreate(ctx, hardware, key) })
}

// change runs an operation, and records its events. The event of a failure has the action kind.
func (c Client) change(ctx context.Context, kind vcenter.ChangeKind, vm vcenter.Ref, operation func(API) ([]vcenter.Change, error)) (changes []vcenter.Change, err error) {
	err = c.site.call(ctx, func(api API) (err error) {
		changes, err = operation(api)
		return err
	})
	e := events.Event{Kind: events.KindVCenter, Person: c.person, Object: "group/" + string(c.group), Outcome: events.OK}
	for _, change := range changes {
		e.Action, e.ID, e.New, e.Text = string(change.Kind), change.VM.InstanceUUID, change.Name, change.Detail
		c.site.Record(e)
	}
	if err != nil {
		e.Action, e.ID, e.New, e.Outcome, e.Text, e.Hint = string(kind), vm.InstanceUUID, "", events.Failed, errtext.Describe(err), redoubt.Hint(err)
		c.site.Record(e)
	}
	return changes, err
}
