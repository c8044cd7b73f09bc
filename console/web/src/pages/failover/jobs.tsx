// What is being done to a group, and what was.
import { api } from "../../api";
import { duration, sentence, who } from "../../format";
import type { Job } from "../../gen/admin/v1/job_pb";
import { WorkState } from "../../states";
import { Action } from "../../ui/action";
import { Card, Progress, Table } from "../../ui/layout";
import { Hint, Notice } from "../../ui/notice";
import { State, Step } from "../../ui/state";
import { Ago, Time, took } from "../../ui/time";

const titles: Record<string, string> = {
  ship: "Wait for replication to catch up",
  quiesce: "Stop writes on the host",
  drain: "Replicate the last writes",
  compare: "Compare both sites",
  promote: "Move production to the secondary site",
  export: "Open the disks",
  commit: "Commit the failover to this recovery point",
  cancel: "Return production to the host",
  close: "Close the disks at the secondary site",
  reverse: "Start reverse replication",
  connect: "Connect to the host",
  "catch-up": "Send the host the writes it lacks",
  switch: "Send the last writes and switch over",
  writer: "Open the disks on the host",
  resume: "Resume writes on the host",
};

const kindName = ({ kind }: Job) => (kind === "reverse" ? "Reverse replication" : sentence(kind.replace("-", " ")));

export function Unflushed({ clients }: { clients: string[] }) {
  if (!clients.length) return null;
  return (
    <Notice tone="warn">
      <strong>Data may have been lost in the caches of these clients:</strong> {clients.join("; ")}.
    </Notice>
  );
}

export function JobSteps({ job }: { job: Job }) {
  const done = new Map(job.steps.map((step) => [step.step, step.note]));
  const steps = [...new Set([...job.plan, ...done.keys(), job.step])].filter(Boolean);
  function stateOf(step: string): string {
    if (done.has(step)) return WorkState.done;
    if (step === job.step) return WorkState.running;
    return job.ended ? WorkState.skipped : WorkState.pending;
  }
  return (
    <Card
      title={kindName(job)}
      actions={
        <span aria-live="polite">
          <State of={job.state} />
        </span>
      }
    >
      <p class="muted">
        Started <Ago at={job.began} />
        {job.by && ` by ${who(job.by)}`}.
        {job.outageMs > 0n
          ? ` Outage from the machine's shutdown to its start: ${duration(Number(job.outageMs) / 1000)}.`
          : job.pausedMs > 0n && ` Write downtime: ${duration(Number(job.pausedMs) / 1000)}.`}
      </p>
      <Unflushed clients={job.unflushed} />
      <ol class="steps">
        {steps.map((step) => (
          <Step key={step} title={titles[step] ?? sentence(step)} state={stateOf(step)}>
            <small>{step === job.step && !job.error ? job.hint : done.get(step)}</small>
            {step === job.step && job.total > 0n && <Progress label="Progress" done={job.done} total={job.total} />}
          </Step>
        ))}
      </ol>
      {job.error && (
        <Notice tone="bad">
          <strong>{sentence(job.error)}</strong>
          <Hint text={job.hint} />
        </Notice>
      )}
      {job.state === WorkState.running && (
        <div class="row">
          <Action
            key={String(job.id)}
            label="Cancel job"
            name={job.group}
            run={() => api.cancelJob({ group: job.group, id: job.id })}
          >
            <p>The job is cancelled. If production has not moved yet, it stays where it is.</p>
          </Action>
        </div>
      )}
    </Card>
  );
}

export function History({ jobs }: { jobs: Job[] }) {
  return (
    <Card title="History">
      <Table
        rows={jobs.toReversed()}
        id={(job) => String(job.id)}
        columns={{
          Job: kindName,
          Result: (job) => (
            <>
              <State of={job.state} />
              <small>{job.error}</small>
            </>
          ),
          By: (job) => who(job.by) || "Automatic",
          Started: (job) => <Time at={job.began} />,
          Duration: (job) => took(job.began, job.ended),
        }}
      />
    </Card>
  );
}
