package vmfailback

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// Site is what a job uses of the secondary site. Each method can be repeated. An error that wraps
// redoubt.ErrUnavailable makes the job try again.
type Site interface {
	// Attempt calls step on behalf of the job's author, and cancels it if this node loses its quorum.
	Attempt(ctx context.Context, j *Job, step func(context.Context) error) error
	Alive(redoubt.NodeID) bool
	// Group returns the group's state as of now.
	Group(context.Context, redoubt.GroupID) (Group, error)
	// ProductionOn returns a group other than except that has its production on the VM, or "".
	ProductionOn(vm vcenter.Ref, except redoubt.GroupID) (redoubt.GroupID, error)
	// VCenter returns a client that records its changes as events of the group.
	VCenter(context.Context, redoubt.GroupID) VCenter
	// CreateVM creates a replacement for the job's VM, and makes it the group's match.
	CreateVM(context.Context, *Job) (vcenter.Ref, error)

	CreateToken(context.Context, redoubt.GroupID) (token, id string, err error)
	// DeleteToken accepts a token that does not exist.
	DeleteToken(ctx context.Context, id string) error
	// Networks returns the settings that the job's rescue system should try.
	Networks(context.Context, *Job) ([]config.Network, error)
	// BuildImage returns a file, which remove deletes.
	BuildImage(ctx context.Context, id redoubt.GroupID, token string, networks []config.Network) (file string, remove func(), err error)

	// ServerState returns one of the states.VM constants, or "" if nothing responds at the server's
	// address. Only a rescue system reports states.VMOff.
	ServerState(context.Context, redoubt.GroupID) string
	Commit(context.Context, redoubt.GroupID) error
	StartReplication(context.Context, redoubt.GroupID) error
	// InSync returns an error if there is no point in waiting.
	InSync(context.Context, redoubt.GroupID) (bool, error)
	Failback(context.Context, *Job) (warnings []string, err error)
}

// Group is the state of a group. It is zero if the group does not exist.
type Group struct {
	UUID  string
	Epoch redoubt.Epoch
	// Failover is the epoch in which production came to the secondary site, or its recovery point
	// was last changed. It is 0 while production is on the server.
	Failover  redoubt.Epoch
	Committed bool
	Switching bool // a failback is under way
}

// VCenter has the methods of vcenter.Client that a job needs.
type VCenter interface {
	Describe(context.Context, vcenter.Ref) (vcenter.Description, error)
	PowerOff(context.Context, vcenter.Ref) ([]vcenter.Change, error)
	PowerOn(context.Context, vcenter.Ref) ([]vcenter.Change, error)
	BootImage(context.Context, vcenter.Ref, string) ([]vcenter.Change, error)
	RestoreBoot(context.Context, vcenter.Ref, vcenter.Boot) ([]vcenter.Change, error)
}
