// The states that the RPC carries as strings. The Go side has them in internal/site/states.

export const GroupState = {
  unprotected: "Unprotected",
  protected: "Protected",
  paused: "Paused",
  resyncRequired: "ResyncRequired",
  reverseReplicating: "ReverseReplicating",
};

export const Health = { normal: "Normal", warning: "Warning", critical: "Critical" };

/** Of jobs, runs and their steps. */
export const WorkState = {
  pending: "pending",
  running: "running",
  waiting: "waiting",
  done: "done",
  failed: "failed",
  skipped: "skipped",
  stopped: "stopped",
  cancelled: "cancelled",
  undone: "undone",
};

export const NodeState = { active: "active", invited: "invited", removed: "removed" };
export const HostState = { pending: "pending", approved: "approved", denied: "denied", revoked: "revoked" };
export const SuspicionState = { open: "open" };
export const CheckResult = { ok: "ok", warning: "warning", failed: "failed" };
