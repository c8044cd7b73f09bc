// Undoing a mistake: the search for the last good recovery point, and the rollback to it.
import { useEffect, useRef, useState } from "preact/hooks";
import { api } from "../api";
import { now } from "../clock";
import { bytes, plural } from "../format";
import type { Group, RollbackResponse } from "../gen/admin/v1/admin_pb";
import type { BisectResponse, BisectStep } from "../gen/admin/v1/check_pb";
import type { GroupProps } from "../group";
import { useAction, useLoad } from "../load";
import { pointText, usePoint } from "../point";
import { href } from "../router";
import { may } from "../session";
import { Action } from "../ui/action";
import { Field, text } from "../ui/field";
import { Card, Table } from "../ui/layout";
import { Answer, Badge, Empty, Notice, Problem, type Tone } from "../ui/notice";
import { StateOf, Warnings } from "../ui/point";
import { Time } from "../ui/time";
import { PointPicker } from "./failover/picker";
import { Preflight, usePreflight } from "./failover/preflight";
import { Visible } from "./files/lines";
import { encode } from "./files/path";
import { Question, readQuestion } from "./question";

export function Undo({ group, query }: GroupProps) {
  const [at, setAt] = useState(query.get("at") ?? "");
  if (!may("operate"))
    return (
      <Card title="Undo a mistake">
        <Empty>Searching and rolling back require the role operator.</Empty>
      </Card>
    );
  return (
    <>
      <Search group={group} found={setAt} />
      <Rollback group={group} at={at} choose={setAt} />
    </>
  );
}

const tones: Record<string, Tone> = { good: "good", bad: "bad", skipped: "plain" };

function Search({ group, found }: { group: Group; found: (point: string) => void }) {
  const [steps, setSteps] = useState<BisectStep[]>([]);
  const [latest, setLatest] = useState<BisectResponse>();
  const [aboutFile, setAboutFile] = useState(false);
  const { run, busy, error } = useAction();
  const stop = useRef<AbortController>();
  useEffect(() => () => stop.current?.abort(), []);

  async function search(fields: FormData) {
    const { signal } = (stop.current = new AbortController());
    const point = (name: string) => text(fields, name) && pointText(text(fields, name), group.epoch, now());
    const request = {
      ...readQuestion(fields),
      good: point("good"),
      bad: point("bad"),
    };
    setAboutFile(!!request.file);
    setSteps([]);
    setLatest(undefined);
    try {
      for await (const message of api.bisect({ group: group.id, ...request }, { signal })) {
        const { step, point: result } = message;
        if (step) setSteps((earlier) => [step, ...earlier]);
        else setLatest(message);
        if (result) found(result);
      }
    } catch (cause) {
      if (!signal.aborted) throw cause;
    }
  }

  return (
    <Card title="Find the last good point">
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault();
          const fields = new FormData(event.currentTarget);
          void run(() => search(fields));
        }}
      >
        <p>
          The search tests earlier recovery points until it has found the last good one. Production is not affected.
          Leaving this page ends the search. For a single file, you can also look at{" "}
          <a href={href(["groups", group.id, "files"])}>its versions or the deleted files</a>.
        </p>
        <Question group={group} />
        <div class="columns">
          <Field label="Known to be good" name="good" help="A time, bookmark or position. Empty: search backwards." />
          <Field label="Known to be bad" name="bad" help="Empty: the newest recovery point." />
        </div>
        <div class="row">
          <button type="submit" class="primary" disabled={busy} aria-busy={busy}>
            Start search
          </button>
          {busy && (
            <button type="button" onClick={() => stop.current?.abort()}>
              Stop
            </button>
          )}
        </div>
      </form>
      <div role="status">
        {busy && latest?.progress && (
          <p>
            Now {latest.progress}.{latest.runsLeft > 0 && ` About ${plural(latest.runsLeft, "run")} left.`}
          </p>
        )}
        {latest?.point && <Found group={group.id} result={latest} aboutFile={aboutFile} />}
      </div>
      <Problem error={error} />
      <Table
        rows={steps}
        limit={5}
        id={({ point }) => point}
        columns={{
          Point: ({ point }) => point,
          Time: ({ time }) => <Time at={time} exact />,
          Result: ({ verdict }) => <Badge tone={tones[verdict] ?? "plain"}>{verdict}</Badge>,
          Output: ({ outputTail, problem }) => <Visible text={outputTail.trim().split("\n").at(-1) || problem} />,
        }}
      />
    </Card>
  );
}

function Found({ group, result, aboutFile }: { group: string; result: BisectResponse; aboutFile: boolean }) {
  const { point, time, firstBad, unjudgedPoints, pin, path, row } = result;
  return (
    <div class="stack">
      <Notice tone={unjudgedPoints ? "warn" : "good"}>
        <strong>Last good point:</strong> <StateOf time={time} point={point} />.
        {firstBad && ` The first bad point is ${firstBad.point}.`}
        {unjudgedPoints > 0n &&
          ` ${plural(unjudgedPoints, "point")} after the good one could not be judged, so the mistake is somewhere in that range.`}
        {aboutFile && " Good points at which the file was being changed are passed over."}
        {pin && ` It is pinned as ${pin}.`}
      </Notice>
      {row && (
        <p>
          There the query returns{" "}
          <code>
            <Visible text={row} />
          </code>
        </p>
      )}
      <Warnings of={result.warnings} />
      <div class="row">
        {aboutFile && (
          <a class="button primary" href={href(["groups", group, "files"], { at: point, path: encode(path) })}>
            View or restore the file
          </a>
        )}
        <a class="button" href={href(["groups", group, "files"], { at: point })}>
          Browse its files
        </a>
        <a class="button" href={href(["groups", group, "failover"], { at: point, kind: "test" })}>
          Open it as a test
        </a>
      </div>
    </div>
  );
}

function Rollback({ group, at, choose }: { group: Group; at: string; choose: (at: string) => void }) {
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
        <StateOf time={point.value.time} point={point.value.point} /> replace those on {source}. The{" "}
        {plural(point.value.laterWrites, "later write")} will be kept as a branch.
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
          run={async () => setDone(await api.rollback({ group: id, point: exact, stepTimeout: { seconds: 120n } }))}
        >
          {state}
          <RollbackChecks group={group} point={exact} shown={point.value?.warnings} />
          <p>Keep this page open until the rollback has finished. If it is interrupted, start it again.</p>
        </Action>
      </div>
      <div class="stack" role="status">
        {done && (
          <Notice tone="good">
            <strong>
              Rolled back to recovery point {done.point}, after sending {bytes(done.sentBytes)}.
            </strong>{" "}
            Attach the disks or start the VM on {source}.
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
