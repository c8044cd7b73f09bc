// What the status of a group means.
import { duration } from "./format";
import type { Group } from "./gen/admin/v1/admin_pb";
import { GroupState } from "./states";

const states: Record<string, string> = {
  InitialSync: "First copy",
  ResyncRequired: "Needs resync",
  FailingOver: "Failover in progress",
  FailoverCommitPending: "Awaiting commit",
  FailedOver: "Failed over",
  ReverseReplicating: "Replicating back",
};

export const stateName = (group: Group) => states[group.state] ?? group.state;
export const allows = (group: Group, operation: string) => group.allowedOperations.includes(operation);
/** Whether the site finds this problem. In a report of the group's host, the same code can call for other actions. */
export const suffers = (group: Group, code: string) =>
  group.health?.reasons.some((reason) => reason.code === code && reason.reportedBy !== group.source) ?? false;
export const underAttack = (group: Group) => suffers(group, "mass-encryption");
/** A notice is a lasting limitation, such as a site of one node, and needs no action. */
export const worstReason = (group: Group) => group.health?.reasons.find(({ level }) => level !== "Notice");
/** Describes a server's announced shutdown, until its next recovery point or the end of the grace period. */
export const shutdownNotice = (group: Group) => group.health?.notices.find(({ code }) => code === "server-off");
export const atSecondary = (group: Group) => group.writer.startsWith("target/");

/** Whether the primary gets no new writes, or has no complete copy, since a failover. See RPO in package admin. */
export function atOneSite(group: Group): boolean {
  const { reverse } = group;
  if (!atSecondary(group)) return false;
  if (group.state !== GroupState.reverseReplicating) return true;
  return !!reverse && (!reverse.connected || reverse.bytesCopied < reverse.bytesToCopy);
}

/** How far the other site is behind production, in seconds, if that is known. */
export function lag(group: Group): number | undefined {
  if (!atSecondary(group)) return group.lagSeconds;
  return atOneSite(group) ? undefined : group.reverse?.lagSeconds;
}

export function rpo(group: Group): string {
  const seconds = lag(group);
  return atOneSite(group) ? "One site" : seconds === undefined ? "unknown" : duration(seconds);
}

/** Whether the lag has reached the RPO target that a policy sets. */
export const missesTarget = (group: Group) =>
  !!group.rpoTargetSeconds &&
  (lag(group) ?? 0) >= group.rpoTargetSeconds &&
  (!shutdownNotice(group) || suffers(group, "lag"));

/** The host or node that has production. */
export const writer = (group: Group) => group.writer.replace(/^\w+\//, "");

/** Whether production has a machine at the secondary site. */
export const placed = (group: Group) => group.placements.some(({ kind }) => kind !== "test");

export function redundancy({ redundancy: r }: Group): string {
  if (r?.lostSegments) return "Segments lost";
  if (r?.bareSegments || !r?.parity) return "None";
  return r.degradedSegments ? "Degraded" : "Full";
}

/** What the page of a group passes to each of its tabs. */
export interface GroupProps {
  group: Group;
  query: URLSearchParams;
}

/** Where a flush stores the writes of a failed-over group. */
export function flushedTo({ production: p }: Group) {
  if (p?.standby) return `Stored on the site; standby ${p.standby} takes over if ${p.node} fails`;
  return p && (p.flush === "site" ? "Stored on the site; no standby yet" : `Stored on ${p.node} only`);
}
