// A run of a plan: live while it goes on, and afterwards the record for an auditor.
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { api } from "../../api";
import { bytes, plural, sentence, who } from "../../format";
import type { PlanRun, PlanStep } from "../../gen/admin/v1/plan_pb";
import { changed, heard, site } from "../../live";
import { useLoad } from "../../load";
import { href } from "../../router";
import { session } from "../../session";
import { WorkState } from "../../states";
import { Card, Facts, Heading, Progress } from "../../ui/layout";
import { Answer, Badge, Hint, Notice } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { State, Step } from "../../ui/state";
import { Time, took } from "../../ui/time";
import { Controls, Question, Skip, Uncommitted } from "./controls";
import { byStage, isCleanup, stepTitle } from "./steps";

export const runAddress = (run: PlanRun) => href(["runs", ...run.id.split("/")]);
export const runKind = (run: PlanRun) => sentence(`${run.kind} ${run.direction}`);

/** Of a test that was cleaned up, an auditor wants to know how it went. */
export function runState(run: PlanRun): string {
  if (run.next.includes("confirm")) return WorkState.waiting;
  if (run.kind !== "test" || run.state !== WorkState.undone) return run.state;
  return run.failed ? WorkState.failed : run.done + run.skipped < run.total ? WorkState.cancelled : WorkState.done;
}

/** A run is not plainly done if an operator has skipped steps of it. */
export function RunState({ run }: { run: PlanRun }) {
  const state = runState(run);
  if (state !== WorkState.done || !run.skipped) return <State of={state} />;
  return <Badge tone="warn">Ended, {plural(run.skipped, "step")} skipped</Badge>;
}

export function Run({ id }: { id: string }) {
  const answer = useLoad(
    async (o) => (await api.getPlanRun({ id }, o)).run,
    [id],
    [changed.plans.value, changed.jobs.value],
  );
  const run = answer.value;
  return (
    <>
      <Heading
        title={`Run ${id}`}
        actions={
          run && (
            <>
              <Controls run={run} />
              <button type="button" onClick={() => print()}>
                Print or save as PDF
              </button>
            </>
          )
        }
      >
        {run && (
          <>
            <span aria-live="polite">
              <RunState run={run} />
            </span>
            {runKind(run)}
          </>
        )}
      </Heading>
      <Answer of={answer}>{() => run && <RunRecord run={run} />}</Answer>
    </>
  );
}

function RunRecord({ run }: { run: PlanRun }) {
  const steps = run.steps.filter((step) => !isCleanup(step) || step.state !== WorkState.pending);
  const warnings = steps.flatMap((step) => step.warnings).length;
  return (
    <>
      {run.next.includes("confirm") &&
        steps
          .filter((step) => step.state === WorkState.waiting)
          .map((step) => <Question key={step.key} run={run} step={step} />)}
      <Uncommitted run={run} />
      <Card title="Record">
        <Facts
          of={{
            Plan: (
              <>
                <a href={href(["plans", run.plan])}>{run.plan}</a>, version {String(run.version)}
              </>
            ),
            "Started by": who(run.by),
            Started: <Time at={run.started} />,
            Ended: run.ended && <Time at={run.ended} />,
            Duration: took(run.started, run.ended),
            "Recovery point": <Moment text={run.point} />,
            "Run on node": run.node,
            Steps: `${run.done} of ${run.total} done, ${run.failed} failed${run.skipped ? `, ${run.skipped} skipped after failing` : ""}`,
            Warnings: warnings > 0 && <span class="tinted warn">{warnings}, see the steps below</span>,
          }}
        />
        {!run.ended && <Progress label="Steps done" done={run.done + run.skipped} total={run.total} />}
      </Card>
      {byStage(steps).map(([stage, ofStage]) => (
        <Card key={stage} title={stage}>
          <ol class="steps">
            {ofStage.map((step) => (
              <StepRecord key={step.key} run={run} step={step} />
            ))}
          </ol>
        </Card>
      ))}
      <Imprint />
    </>
  );
}

function StepRecord({ run, step }: { run: PlanRun; step: PlanStep }) {
  const verb = step.state === WorkState.skipped ? "Skipped" : step.state === WorkState.failed ? "Refused" : "Confirmed";
  return (
    <Step title={stepTitle(step)} state={step.state}>
      {step.question && <p>{step.question}</p>}
      {step.by && (
        <p>
          {verb} by {who(step.by)}
          {/* A skipped step keeps the time at which it failed. */}
          {step.ended && step.state !== WorkState.skipped && (
            <>
              , <Time at={step.ended} />
            </>
          )}
        </p>
      )}
      {step.started && (
        <small>
          <Time at={step.started} /> · {took(step.started, step.ended ?? run.ended)}
          {step.node && ` · on ${step.node}`}
          {step.attempt > 1n && ` · attempt ${step.attempt}`}
        </small>
      )}
      {step.error && (
        <Notice tone="bad">
          <strong>{sentence(step.error.replace(/(?<=^refused by ).*/, who))}</strong>
          <Hint text={step.hint} />
        </Notice>
      )}
      <Warnings of={step.warnings} />
      {step.output &&
        (step.type === "group" && step.output.includes("\t") ? (
          <Opened exports={step.output} />
        ) : (
          <pre>{step.output}</pre>
        ))}
      {step.outputSha256 && step.outputBytes > 0n && (
        <small>
          Complete output: {bytes(step.outputBytes)}, SHA-256 {step.outputSha256}
        </small>
      )}
      {step.state === WorkState.failed && run.next.includes("resume") && <Skip run={run} step={step} />}
    </Step>
  );
}

/** The disks that a step has opened, from lines like those of REDOUBT_EXPORTS. */
function Opened({ exports }: { exports: string }) {
  const disks = exports
    .trim()
    .split("\n")
    .map((line) => line.split("\t"));
  return (
    <>
      {disks.map(([, disk, , uri = "-", position = "-", time = "-"]) => (
        <div key={disk}>
          Disk {disk}
          {time !== "-" && (
            <>
              {" "}
              as of <Moment text={time} />
            </>
          )}
          {position !== "-" && ` (recovery point ${position})`}
          {uri !== "-" && <pre class="screen-only">{uri}</pre>}
        </div>
      ))}
    </>
  );
}

/** A recovery point as the site writes it. A time is shown like all others. */
function Moment({ text }: { text: string }) {
  const ms = /^\d{4}-/.test(text) ? Date.parse(text) : NaN;
  return ms ? <Time at={timestampFromMs(ms)} exact /> : <>{text || "latest"}</>;
}

function Imprint() {
  const node = site.value?.node;
  return (
    <small class="imprint">
      As reported by node {node?.name} (Redoubt {node?.version}) at <Time at={heard.value} />. Printed by{" "}
      {session.value?.person?.name}.
    </small>
  );
}
