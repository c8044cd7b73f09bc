package catalog

var stateMeanings = map[State]string{
	StateUnprotected:           "the group is not replicated; older recovery points may still be stored",
	StateInitialSync:           "the first copy is running; there are no recovery points yet",
	StateProtected:             "writes are replicated and become recovery points",
	StatePaused:                "an operator paused replication or reverse replication; a host keeps new writes in its journal",
	StateResyncRequired:        "the host's journal was lost, or either site was restored from a backup, so replication waits for a resynchronisation; older recovery points can be used",
	StateResyncing:             "the blocks that differ between the sites (or all blocks) are being copied, in a resynchronisation or after a journal overflow; older recovery points can be used",
	StateFailingOver:           "a failover or failback job is running",
	StateFailoverCommitPending: "the production disks are writable at the secondary site; you can still choose another recovery point",
	StateFailedOver:            "the failover is committed: the disks in use at the secondary site get recovery points, but are not replicated to the primary site",
	StateReverseReplicating:    "the production disks are at the secondary site and are replicated back to the host",
}

// operationTexts describes each operation. The commands appear in stored refusals: see reword.go.
var operationTexts = map[Operation]struct{ command, meaning string }{
	OpProtect:             {"redoubt group protect", "replicates an unprotected group again, starting a new epoch with a full copy"},
	OpUnprotect:           {"redoubt group unprotect", "stops replication, and keeps the disks and recovery points"},
	OpPause:               {"redoubt group pause", "suspends replication"},
	OpResume:              {"redoubt group resume", "continues replication after a pause"},
	OpBookmark:            {"redoubt bookmark", "gives a name to the recovery point at the group's latest write"},
	OpTestFailover:        {"redoubt failover test", "opens a disposable copy of a recovery point; several can be open at once"},
	OpPlannedFailover:     {"redoubt failover planned, redoubt failback", "moves production to the other site without losing writes; in the state ReverseReplicating, this is the failback"},
	OpUnplannedFailover:   {"redoubt failover unplanned", "opens a recovery point as the production disks, even if the host is unreachable"},
	OpChangeRecoveryPoint: {"redoubt failover change", "replaces the production disks at the secondary site with another recovery point"},
	OpCommit:              {"redoubt failover commit", "confirms the failover, which can then no longer be cancelled"},
	OpCancel:              {"redoubt failover cancel", "returns production to where it was before the failover"},
	OpReverseReplicate:    {"redoubt reverse", "sends the blocks that differ back to the host, and then each new write"},
	OpResynchronise:       {"redoubt resync", "compares the disks at both sites and sends the blocks that differ; older recovery points are kept"},
	OpDeletePoints:        {"redoubt group unprotect --delete-points", "deletes all recovery points of an unprotected group"},
}

// Meaning describes the state in one sentence.
func (s State) Meaning() string { return stateMeanings[s] }

// Meaning describes the operation in one sentence.
func (o Operation) Meaning() string { return operationTexts[o].meaning }

// Command returns the command that requests the operation, or "" if there is none.
func (o Operation) Command() string { return operationTexts[o].command }
