// What the site is like now.
import { signal } from "@preact/signals";
import { api } from "./api";
import { setClock } from "./clock";
import type { Group } from "./gen/admin/v1/admin_pb";

export const groups = signal<ReadonlyMap<string, Group>>();

export async function follow(signal: AbortSignal): Promise<void> {
  const status = await api.getStatus({}, { signal });
  if (status.node?.now) setClock(status.node.now);
  groups.value = new Map(status.groups.map((group) => [group.id, group]));
}
