// Package states names the states that the admin RPC carries as strings, so that the daemon and its
// clients compare them with constants. The values are part of the RPC and of the CLI's JSON, and
// never change. A test in internal/daemon/service ties them to what the daemon reports.
package states

// Group.state. docs/reference/states.md explains each state.
const (
	Unprotected           = "Unprotected"
	InitialSync           = "InitialSync"
	Protected             = "Protected"
	Paused                = "Paused"
	ResyncRequired        = "ResyncRequired"
	Resyncing             = "Resyncing"
	FailingOver           = "FailingOver"
	FailoverCommitPending = "FailoverCommitPending"
	FailedOver            = "FailedOver"
	ReverseReplicating    = "ReverseReplicating"

	// Only a protected host reports these.
	Fenced   = "Fenced"   // a newer epoch has another writer
	Replica  = "Replica"  // the disks receive reverse replication
	Quiesced = "Quiesced" // writes are stopped for a planned failover
	Refused  = "Refused"  // the secondary site rejects the host's writes
	Failed   = "Failed"   // the group cannot be opened
	Copy     = "Copy"     // the host is a server's copy, which runs at the secondary site
)

// Group.role: which site describes the group.
const (
	RoleSource = "source"
	RoleTarget = "target"
)

// Job.state.
const (
	JobRunning    = "running"
	JobCancelling = "cancelling"
	JobDone       = "done"
	JobCancelled  = "cancelled"
)

// PlanRun.state.
const (
	RunRunning = "running"
	RunStopped = "stopped"
	RunFailed  = "failed"
	RunUndoing = "undoing"
)

// PlanStep.state and OperationStep.state.
const (
	StepPending   = "pending"
	StepRunning   = "running"
	StepWaiting   = "waiting"
	StepDone      = "done"
	StepSkipped   = "skipped"
	StepCancelled = "cancelled" // the run ended while the step waited for a confirmation
)

// FailoverCheck.result and PlanCheck.result.
const (
	CheckOK      = "ok"
	CheckWarning = "warning"
	CheckFailed  = "failed"
)

// ClusterNode.state.
const (
	NodeActive   = "active"
	NodeInvited  = "invited"
	NodeDraining = "draining"
	NodeRemoved  = "removed"
)

// Machine.state: the VM of a group, wherever it runs.
const (
	VMRunning  = "running"
	VMOff      = "off"
	VMStarting = "starting"
	VMStopping = "stopping"
	VMMoving   = "moving"  // its disks are being moved
	VMMissing  = "missing" // libvirt does not have the domain
	VMUnknown  = "unknown"

	VMRestarting = "restarting" // a server is leaving its rescue system, and cannot report until it has booted
)

// Proof.step: the comparisons before a failback, in their order.
const (
	ProofDifferences = "differences" // finds what reverse replication must copy
	ProofProduction  = "production"  // production against its stored history
	ProofHost        = "host"        // production against the host
)

// Placement.state: a VM on a runner.
const (
	PlacementStarting = "starting"
	PlacementBooting  = "booting"
	PlacementReady    = "ready"
	PlacementUnproven = "unproven" // it runs, but its boot has failed or takes too long
)

// IsFailedOver reports whether a group in the state, at either site, runs at the secondary site.
func IsFailedOver(state string) bool {
	switch state {
	case FailoverCommitPending, FailedOver, ReverseReplicating, Fenced, Replica:
		return true
	}
	return false
}
