package service

import (
	"errors"
	"fmt"
	"testing"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/server/agent"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/source"
)

// Most states reach the RPC as the name of another package's value. The others are assigned from
// the constants themselves.
func TestStateConstantsMatchWhatTheDaemonReports(t *testing.T) {
	for value, want := range map[any]string{
		catalog.StateUnprotected:           states.Unprotected,
		catalog.StateInitialSync:           states.InitialSync,
		catalog.StateProtected:             states.Protected,
		catalog.StatePaused:                states.Paused,
		catalog.StateResyncRequired:        states.ResyncRequired,
		catalog.StateResyncing:             states.Resyncing,
		catalog.StateFailingOver:           states.FailingOver,
		catalog.StateFailoverCommitPending: states.FailoverCommitPending,
		catalog.StateFailedOver:            states.FailedOver,
		catalog.StateReverseReplicating:    states.ReverseReplicating,

		pki.RoleSource: states.RoleSource,
		pki.RoleTarget: states.RoleTarget,

		catalog.JobRunning:    states.JobRunning,
		catalog.JobCancelling: states.JobCancelling,
		catalog.JobDoneWell:   states.JobDone,
		catalog.JobCancelled:  states.JobCancelled,

		catalog.RunRunning: states.RunRunning,
		catalog.RunStopped: states.RunStopped,
		catalog.RunFailed:  states.RunFailed,
		catalog.RunUndoing: states.RunUndoing,

		catalog.TaskPending: states.StepPending,
		catalog.TaskRunning: states.StepRunning,
		catalog.TaskWaiting: states.StepWaiting,
		catalog.TaskDone:    states.StepDone,
		catalog.TaskSkipped: states.StepSkipped,

		catalog.NodeActive:   states.NodeActive,
		catalog.NodeInvited:  states.NodeInvited,
		catalog.NodeDraining: states.NodeDraining,
		catalog.NodeRemoved:  states.NodeRemoved,

		libvirt.Running: states.VMRunning,
		libvirt.Off:     states.VMOff,

		runner.Starting: states.PlacementStarting,
		runner.Booting:  states.PlacementBooting,
		runner.Ready:    states.PlacementReady,
		runner.Unproven: states.PlacementUnproven,
	} {
		if got := fmt.Sprint(value); got != want {
			t.Errorf("the daemon reports a %T as %q, but the constant is %q", value, got, want)
		}
	}
}

// The states that only a host reports have no other definition, so their released values are here.
func TestStatesOfAHost(t *testing.T) {
	writer := source.Role{Mode: source.ModeWriter}
	for want, status := range map[string]source.Status{
		"Fenced":   {Role: source.Role{Mode: source.ModeFenced}},
		"Replica":  {Role: source.Role{Mode: source.ModeReplica}, Whole: true},
		"Quiesced": {Role: writer, Stopped: &source.Stopped{}},
		"Refused":  {Role: writer, Refused: errors.New("refused")},
	} {
		if got := sourceState(status); got != want {
			t.Errorf("got state %q, want %q", got, want)
		}
	}
	for want, err := range map[string]error{"Failed": errors.New("no journal"), "Copy": agent.ErrCopy} {
		if got := (&primary{}).failed(source.Failure{Err: err}).State; got != want {
			t.Errorf("a group that is not open has the state %q, want %q", got, want)
		}
	}
}
