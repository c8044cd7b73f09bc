// What an operator decides about a run.
import { api, explain } from "../../api";
import { prepare } from "../../call";
import { duration, list, plural, seconds } from "../../format";
import type { PlanRun, PlanStep } from "../../gen/admin/v1/plan_pb";
import { href } from "../../router";
import { Action } from "../../ui/action";
import { Notice } from "../../ui/notice";
import { Ago } from "../../ui/time";

/** What has to be typed: a test puts nothing at stake. */
const stake = (run: PlanRun) => (run.kind === "test" ? undefined : run.plan);

export function Controls({ run }: { run: PlanRun }) {
  const { id, next } = run;
  return (
    <>
      {next.includes("resume") && (
        <Action label="Resume" kind="primary" name={stake(run)} call={() => prepare("resumePlanRun", { id })}>
          <p>The steps that failed are retried, and the run continues.</p>
        </Action>
      )}
      {next.includes("cleanup") && (
        <Action label="Clean up" kind="primary" call={() => prepare("cleanupPlanRun", { id })}>
          <p>
            The cleanup scripts run, the test disks are closed, and all writes to them are discarded. The record of the
            run is kept.
          </p>
        </Action>
      )}
      {next.includes("cancel") && (
        <Action
          label="Cancel run"
          name={stake(run)}
          call={(fields) => prepare("cancelPlanRun", { id, undo: fields.has("undo") })}
        >
          <p>
            {run.kind === "test"
              ? "The test ends: the cleanup scripts run, and the test disks are discarded."
              : "The run stops at its current step. Groups that have already moved are not moved back."}
          </p>
          {run.kind !== "test" && run.direction === "failover" && (
            <label>
              <input type="checkbox" name="undo" /> Also move groups back to their hosts if their failover is not yet
              committed, discarding the writes made since the failover
            </label>
          )}
        </Action>
      )}
    </>
  );
}

export function Question({ run, step }: { run: PlanRun; step: PlanStep }) {
  const answer = (refuse: boolean) => api.confirmPlanStep({ id: run.id, step: step.key, refuse });
  return (
    <section class="card question screen-only" aria-label="Confirmation">
      <div>
        <h2>{step.question}</h2>
        <p class="muted">
          Asked <Ago at={step.started} />
          {step.limit && `, with ${duration(seconds(step.limit))} to answer`}.
        </p>
      </div>
      <div class="row">
        <Action label="Confirm" kind="primary" run={() => answer(false)} />
        <Action label="Refuse" run={() => answer(true)}>
          <p>Your refusal is recorded. Whether the run continues depends on the plan.</p>
        </Action>
      </div>
    </section>
  );
}

export function Skip({ run, step }: { run: PlanRun; step: PlanStep }) {
  return (
    <div class="row">
      <Action
        label="Skip and resume"
        name={stake(run)}
        call={() => prepare("resumePlanRun", { id: run.id, skip: step.key })}
      >
        <p>The run continues without step {step.key}, which is recorded as skipped by you.</p>
      </Action>
    </div>
  );
}

/** Commits each group, also if another one fails. */
async function commitAll(names: string[]): Promise<void> {
  const results = await Promise.allSettled(names.map((group) => api.commitFailover({ group })));
  const failed = names.filter((_, i) => results[i]?.status === "rejected");
  const first = results.find((result) => result.status === "rejected");
  if (first) throw new Error(`Could not commit ${list(failed)}. ${explain(first.reason).message}`);
}

/** A run commits nothing by itself. */
export function Uncommitted({ run }: { run: PlanRun }) {
  const names = run.uncommitted;
  if (!names.length) return null;
  return (
    <div class="screen-only">
      <Notice tone="warn">
        <div class="heading">
          <div class="row">
            <strong>Failovers still to commit or cancel:</strong>
            {names.map((name) => (
              <a key={name} href={href(["groups", name, "failover"])}>
                {name}
              </a>
            ))}
          </div>
          <Action
            label="Commit all"
            title={`Commit ${plural(names.length, "group")}`}
            kind="primary"
            name={run.plan}
            run={() => commitAll(names)}
          >
            <p>
              The failover of <strong>{names.join(", ")}</strong> becomes final: you cannot undo the run. Only a
              failback moves the groups back.
            </p>
          </Action>
        </div>
      </Notice>
    </div>
  );
}
