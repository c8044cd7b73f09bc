// Undoing a mistake: the search for the last good recovery point, and the rollback to it.
import { useEffect, useRef, useState } from "preact/hooks";
import { api } from "../api";
import { now } from "../clock";
import { plural } from "../format";
import type { Group } from "../gen/admin/v1/admin_pb";
import type { BisectResponse, BisectStep } from "../gen/admin/v1/check_pb";
import type { GroupProps } from "../group";
import { useAction } from "../load";
import { pointText } from "../point";
import { href } from "../router";
import { may } from "../session";
import { Field, text } from "../ui/field";
import { Card, Table } from "../ui/layout";
import { Badge, Empty, Notice, Problem, type Tone } from "../ui/notice";
import { StateOf, Warnings } from "../ui/point";
import { Time } from "../ui/time";
import { Visible } from "./files/lines";
import { encode } from "./files/path";
import { Question, readQuestion } from "./question";
import { Rollback } from "./rollback";

export function Undo({ group, query }: GroupProps) {
  const [at, setAt] = useState(query.get("at") ?? group.rollback?.point ?? "");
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
