// What a failover will do. The daemon says what it will cost.
import type { Group } from "../../gen/admin/v1/admin_pb";
import { atSecondary, writer } from "../../group";
import { Notice } from "../../ui/notice";
import { Ago, Time } from "../../ui/time";

export type Kind = "test" | "planned" | "unplanned";

/** Describes a planned failover during a suspected attack. */
export const keepsAttack = "Production moves with everything that ransomware may have encrypted.";

export function Course({ group, kind, node, boots }: { group: Group; kind: Kind; node: string; boots: boolean }) {
  const from = writer(group);
  const there = boots ? `${node}, and the VM starts` : node;
  const isServer = group.machine?.server;
  const stops = isServer ? "stops its services" : group.machine ? "shuts the VM down" : "stops accepting writes";
  const steps = {
    test: [
      `The recovery point opens as writable disks on ${node}.`,
      boots ? "The VM starts on an isolated network." : "You inspect the disks or run applications on them.",
      "You end the test, and its writes are discarded.",
    ],
    planned: [
      `${from} ${stops} and sends its last writes.`,
      `The disks open as production on ${there}.`,
      `You commit the failover, or cancel it and continue on ${from}.`,
    ],
    unplanned: [
      `${from} is fenced: ${isServer ? "it powers off when it learns of the failover" : "its disks become read-only"}.`,
      `The recovery point opens as production on ${there}.`,
      atSecondary(group) ? "You cannot choose another point afterwards." : "You commit, try another point, or cancel.",
    ],
  };
  return (
    <ol>
      {steps[kind].map((step) => (
        <li key={step}>{step}</li>
      ))}
    </ol>
  );
}

/** What to know about a kind of failover, whatever the state of the disks. */
export function Advice({ group, kind }: { group: Group; kind: Kind }) {
  const from = writer(group);
  const heard = group.link?.connected ? undefined : group.link?.lastContact;
  if (kind === "unplanned" && atSecondary(group))
    return (
      <Notice tone="warn">
        <strong>This cannot be cancelled.</strong> If {from} can be started again, do that instead.
      </Notice>
    );
  if (kind === "unplanned")
    return (
      <Notice tone="warn">
        <strong>Production will lack whatever {from} wrote after the recovery point.</strong>{" "}
        {heard && (
          <>
            The last contact with it was at <Time at={heard} /> (<Ago at={heard} />
            ).{" "}
          </>
        )}
        If it may still be running, isolate it before users start working at the secondary site.
      </Notice>
    );
  if (kind === "test")
    return (
      <Notice tone="good">
        <strong>Nothing is lost.</strong> Production and replication continue.
      </Notice>
    );
  return (
    <Notice tone="info">
      {group.machine
        ? `The ${group.machine.server ? "server" : "VM"} is down from its shutdown until it has booted at the secondary site.`
        : `First stop the applications on ${from} and unmount the disks, because they are disconnected.`}
    </Notice>
  );
}
