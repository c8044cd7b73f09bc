// What the status of a group means.
import { duration } from "./format";
import type { Group } from "./gen/admin/v1/admin_pb";

const states: Record<string, string> = {
  InitialSync: "First copy",
  ResyncRequired: "Needs resync",
  FailingOver: "Moving",
  FailoverCommitPending: "Awaits commit",
  FailedOver: "Failed over",
  ReverseReplicating: "Replicating back",
};

export const stateName = (group: Group) => states[group.state] ?? group.state;
export const allows = (group: Group, operation: string) => group.allowedOperations.includes(operation);
export const suffers = (group: Group, code: string) =>
  group.health?.reasons.some((reason) => reason.code === code) ?? false;
export const atSecondary = (group: Group) => group.writer.startsWith("target/");
export const rpo = (group: Group) => (group.lagSeconds === undefined ? "unknown" : duration(group.lagSeconds));

/** The host or node that has production. */
export const writer = (group: Group) => group.writer.replace(/^\w+\//, "");

/** Whether production has a machine at the secondary site. */
export const placed = (group: Group) => group.placements.some(({ kind }) => kind !== "test");

export function redundancy({ redundancy: r }: Group): string {
  if (r?.lostSegments) return "Segments lost";
  if (r?.bareSegments || !r?.parity) return "None";
  return r.degradedSegments ? "Degraded" : "Full";
}
