// What a failover will do, and what it will cost.
import { list, plural } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import type { ResolvePointResponse } from "../../gen/admin/v1/timeline_pb";
import { atSecondary, underAttack, writer } from "../../group";
import { GroupState } from "../../states";
import { Notice } from "../../ui/notice";
import { Ago, Time } from "../../ui/time";
import { Backlogs } from "../way";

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

export function Loss({ group, kind, point }: { group: Group; kind: Kind; point?: ResolvePointResponse }) {
  const from = writer(group);
  if (kind === "test")
    return (
      <Notice tone="good">
        <strong>Nothing is lost.</strong> Production and replication continue.
      </Notice>
    );
  if (kind === "planned")
    return (
      <Notice tone={underAttack(group) ? "bad" : "info"}>
        <strong>
          {underAttack(group)
            ? "This does not undo the attack."
            : "No writes are lost: if any would be, the failover is cancelled."}
        </strong>{" "}
        {group.machine
          ? `The ${group.machine.server ? "server" : "VM"} is down from its shutdown until it has booted at the secondary site.`
          : `First stop the applications on ${from} and unmount the disks, because they are disconnected.`}
      </Notice>
    );
  if (!point) return null;
  return (
    <>
      <Notice tone="bad">
        <strong>What production will lose</strong>
        <Losses group={group} point={point} />
      </Notice>
      <Cautions groups={[group]} />
    </>
  );
}

/** The writes that an unplanned failover to the point leaves behind. */
export function Losses({ group, point }: { group: Group; point?: ResolvePointResponse }) {
  const from = writer(group);
  const { head, committed, link, machine } = group;
  const unreplicated = (head?.lsn ?? 0n) - (committed?.lsn ?? 0n);
  const uncounted = !head || group.gap || [GroupState.resyncRequired, GroupState.unprotected].includes(group.state);
  const missing = machine?.critical && (
    <li>
      Data that may be missing from the recovery points. {machine.host} last reported: {machine.problem}.
    </li>
  );
  if (group.capture) {
    const taken = point?.time ?? group.capture.newestStored;
    return (
      <ul>
        <li>
          Everything that the machine has written since this snapshot
          {taken && (
            <>
              , <Time at={taken} /> (<Ago at={taken} />)
            </>
          )}
          .
        </li>
        {missing}
      </ul>
    );
  }
  return (
    <ul>
      {point?.onBranch && (
        <li>All writes since an earlier failover, which went back to a state older than this point.</li>
      )}
      {!!point?.laterWrites && <li>{plural(point.laterWrites, "replicated write")} after this point.</li>}
      {unreplicated > 0n && (
        <li>
          {plural(unreplicated, "write")} that {from} made but has not replicated.
        </li>
      )}
      {missing}
      {uncounted && (
        <li>
          All other writes by {from} after {point ? <Time at={point.time} /> : "the recovery point"} (number unknown).
        </li>
      )}
      {link?.connected ? (
        <li>Anything that {from} writes until it learns of the failover.</li>
      ) : (
        <li>
          Anything that {from} has written since its last contact
          {link?.lastContact && (
            <>
              , <Time at={link.lastContact} /> (<Ago at={link.lastContact} />)
            </>
          )}
          .
        </li>
      )}
    </ul>
  );
}

/** What to consider before production is taken from the writers of these groups. */
export function Cautions({ groups }: { groups: Group[] }) {
  const writers = (match: (group: Group) => boolean) => [...new Set(groups.filter(match).map(writer))];
  const nodes = writers(atSecondary);
  const answering = writers((group) => !atSecondary(group) && !!group.link?.connected);
  const silent = writers((group) => !atSecondary(group) && !group.link?.connected);
  return (
    <>
      {groups.map((group) => (
        <Backlogs key={group.id} group={group} named={groups.length > 1} />
      ))}
      {nodes.length > 0 && (
        <Notice tone="warn">
          <strong>This cannot be cancelled.</strong> If {list(nodes)} can be started again, do that instead.
        </Notice>
      )}
      {answering.length > 0 && (
        <Notice tone="warn">
          <strong>
            {list(answering)} {answering.length > 1 ? "are" : "is"} still online.
          </strong>{" "}
          An unplanned failover takes the disks away from running applications.{" "}
          {groups.some(underAttack)
            ? "Ransomware may be running there, so isolate the host and choose the last clean point."
            : "A planned failover loses nothing."}
        </Notice>
      )}
      {silent.length > 0 && (
        <Notice tone="warn">
          <strong>{list(silent)} may still be running.</strong> Isolate {silent.length > 1 ? "them" : "it"} before users
          start working at the secondary site.
        </Notice>
      )}
    </>
  );
}
