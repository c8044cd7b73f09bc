// Which protected hosts this site has lost contact with.
import { computed } from "@preact/signals";
import type { Group } from "./gen/admin/v1/admin_pb";
import { atSecondary, shutdownNotice, stateName, suffers } from "./group";
import { groups, noMajority } from "./live";
import { GroupState } from "./states";

const atPrimary = (group: Group) => !atSecondary(group) && group.state !== GroupState.unprotected;

/**
 * The hosts that should be replicating and are not heard, each with the groups whose production it
 * has. Without a majority there is none: then this site takes no replication from any host.
 */
export const silentHosts = computed(() => {
  const all = noMajority.value ? [] : [...(groups.value?.values() ?? [])].filter(atPrimary);
  const hosts = new Map(
    all
      .filter((group) => suffers(group, "silent") || suffers(group, "host-lost"))
      .map(({ source }) => [source, [] as Group[]]),
  );
  for (const group of all) if (group.link?.connected) hosts.delete(group.source);
  for (const group of all) hosts.get(group.source)?.push(group);
  return hosts;
});

/** Whether the host that has the group's production has stopped answering. */
export const unheard = (group: Group) =>
  atPrimary(group) && (suffers(group, "silent") || silentHosts.value.has(group.source));

/** The state for a heading or a row: a group is not called protected while its host is silent. */
export function condition(group: Group): string {
  if (shutdownNotice(group) || suffers(group, "server-off"))
    return group.machine?.state === "off" ? "Shut down" : "Restarting";
  if (!unheard(group)) return stateName(group);
  return group.state === GroupState.protected ? "No contact" : `${stateName(group)}, no contact`;
}
