// What a failover will do, and what it will cost.
import { plural } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import type { ResolvePointResponse } from "../../gen/admin/v1/timeline_pb";
import { atSecondary, writer } from "../../group";
import { Notice } from "../../ui/notice";
import { Ago, Time } from "../../ui/time";
import { Backlogs } from "../way";

export type Kind = "test" | "planned" | "unplanned";

export function Course({ group, kind, node, boots }: { group: Group; kind: Kind; node: string; boots: boolean }) {
  const from = writer(group);
  const there = boots ? `${node}, and the machine starts` : node;
  const steps = {
    test: [
      `The point opens as writable disks on ${node}.`,
      boots ? "The machine starts on an isolated network." : "You look at them, or start applications on them.",
      "You end the test, and what it wrote is thrown away.",
    ],
    planned: [
      `${from} ${group.machine ? "shuts the machine down" : "stops taking writes"}, and ships the rest.`,
      `The disks open as production on ${there}.`,
      `You commit, or cancel and go on at ${from}.`,
    ],
    unplanned: [
      `${from} loses the right to write.`,
      `The point opens as production on ${there}.`,
      atSecondary(group) ? "That is final: no other point can be chosen." : "You commit, try another point, or cancel.",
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
        <strong>Nothing is lost.</strong> Production and replication go on.
      </Notice>
    );
  if (kind === "planned")
    return (
      <Notice tone="info">
        <strong>No write is lost, or the failover is called off.</strong>{" "}
        {group.machine
          ? "The machine is down from its shutdown until it has booted at the secondary site."
          : `First stop or unmount what uses the disks on ${from}, unless a hook freezes it: what it has not written out stays behind, and it is disconnected.`}
      </Notice>
    );
  if (!point) return null;
  const { head, committed, link } = group;
  const unreplicated = (head?.lsn ?? 0n) - (committed?.lsn ?? 0n);
  const uncounted = !head || group.gap || ["ResyncRequired", "Unprotected"].includes(group.state);
  return (
    <>
      <Notice tone="bad">
        <strong>What production will lose</strong>
        <ul>
          {point.onBranch && (
            <li>Everything since the branch of this point left the history that leads to the present.</li>
          )}
          {point.laterWrites > 0n && <li>{plural(point.laterWrites, "replicated write")} after this point.</li>}
          {unreplicated > 0n && (
            <li>
              {plural(unreplicated, "write")} that {from} has reported and not replicated.
            </li>
          )}
          {uncounted && (
            <li>
              All else that {from} has written after <Time at={point.time} />: this site cannot count it.
            </li>
          )}
          {link?.connected ? (
            <li>Whatever {from} writes until it hears of the failover.</li>
          ) : (
            <li>
              Whatever {from} has written since its last contact
              {link?.lastContact && (
                <>
                  , <Time at={link.lastContact} /> (<Ago at={link.lastContact} />)
                </>
              )}
              .
            </li>
          )}
        </ul>
      </Notice>
      <Backlogs group={group} />
      {atSecondary(group) ? (
        <Notice tone="warn">
          <strong>This cannot be cancelled.</strong> If {from} can be started again, do that instead.
        </Notice>
      ) : link?.connected ? (
        <Notice tone="warn">
          <strong>{from} still answers.</strong> This takes the disks from its applications. A planned failover loses
          nothing.
        </Notice>
      ) : (
        <Notice tone="warn">
          <strong>{from} may still be running.</strong> Cut it off before users work at the secondary site.
        </Notice>
      )}
    </>
  );
}
