// Returning a host's disks to a recovery point, and finishing a rollback that has begun.
import { useRef, useState } from "preact/hooks";
import { api } from "../api";
import { prepare } from "../call";
import { bytes, sentence, who } from "../format";
import type { Group, RollbackResponse } from "../gen/admin/v1/admin_pb";
import { useLoad } from "../load";
import { usePoint } from "../point";
import { Action } from "../ui/action";
import { Card } from "../ui/layout";
import { Answer, Notice } from "../ui/notice";
import { StateOf, Warnings } from "../ui/point";
import { Ago } from "../ui/time";
import { PointPicker } from "./failover/picker";
import { Preflight, usePreflight } from "./failover/preflight";
import type { Outcome } from "./tasks";

const rollback = (group: Group, point: string | undefined, done: (response: RollbackResponse) => void) =>
  prepare("rollback", { group: group.id, point, stepTimeout: { seconds: 120n } }, done);

const rolledBack = ({ point, sentBytes }: RollbackResponse) =>
  `Rolled back to recovery point ${point}, after sending ${bytes(sentBytes)}.`;
const nextStep = ({ source }: Group) => `Attach the disks or start the VM on ${source}.`;

/** The banner of a rollback that is under way or has stopped. */
export function UnfinishedRollback({ group, onDone }: { group: Group; onDone: (outcome: Outcome) => void }) {
  if (!group.rollback) return null;
  const { point, by, began } = group.rollback;
  const done = (response: RollbackResponse) =>
    onDone({ text: rolledBack(response), hint: [nextStep(group), ...response.warnings.map(sentence)].join(" ") });
  return (
    <section class="notice warn stack banner" aria-label="Unfinished rollback">
      <h2>
        <strong>The rollback to recovery point {point} has not finished</strong>
      </h2>
      <p>
        Started <Ago at={began} /> by {who(by)}. The disks on {group.source} are read-only until it has.
      </p>
      <div class="row">
        <Action label="Finish rollback" kind="primary" name={group.id} call={() => rollback(group, point, done)}>
          <p>
            The disks on {group.source} return to recovery point {point}. If the rollback is still under way, this waits
            for its end. If it has stopped, this resumes it.
          </p>
        </Action>
      </div>
    </section>
  );
}

export function Rollback({ group, at, choose }: { group: Group; at: string; choose: (at: string) => void }) {
  const { id, source } = group;
  const [done, setDone] = useState<RollbackResponse>();
  const typed = usePoint(at, group.epoch);
  const point = useLoad(
    async (o) => (at.trim() ? api.resolvePoint({ group: id, point: typed(), beforeFailover: true }, o) : null),
    [id, at],
  );
  const exact = point.value?.point;
  const state = point.value && (
    <>
      <p>
        <StateOf time={point.value.time} point={point.value.point} /> replace those on {source}.
      </p>
      <Warnings of={point.value.warnings} />
    </>
  );
  return (
    <Card title="Roll back">
      <p>
        The host's disks return to a recovery point, in place. First shut the VM down, or stop the applications and
        detach the disks.
      </p>
      <PointPicker group={id} at={at} onChange={choose} />
      {at.trim() && <Answer of={point}>{() => state}</Answer>}
      <div class="row">
        <Action
          label="Roll back"
          title={`Roll ${id} back on ${source}`}
          kind="danger"
          name={id}
          disabled={!exact}
          call={() => rollback(group, exact, setDone)}
        >
          {state}
          <RollbackChecks group={group} point={exact} shown={point.value?.warnings} />
          <p>Once the rollback has begun, it continues even if you leave this page.</p>
        </Action>
      </div>
      <div class="stack" role="status">
        {done && (
          <Notice tone="good">
            <strong>{rolledBack(done)}</strong> {nextStep(group)}
          </Notice>
        )}
        <Warnings of={done?.warnings.filter((warning) => !point.value?.warnings.includes(warning)) ?? []} />
      </div>
    </Card>
  );
}

/** The checks are about the state before the rollback, so they end when the group leaves its epoch. */
function RollbackChecks({ group, point, shown }: { group: Group; point?: string; shown?: string[] }) {
  const before = useRef(group.epoch).current === group.epoch;
  const checks = usePreflight(group, before && point ? { kind: "rollback" } : undefined, point);
  return <Preflight of={checks} shown={shown} />;
}
