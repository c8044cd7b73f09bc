// The way of production to the secondary site and home. The state of the group chooses what is
// shown, so the page is right after a reload, and when another operator or a plan acts.
import "./failover.css";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { api } from "../../api";
import { sentence } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import type { Job } from "../../gen/admin/v1/job_pb";
import { allows, atSecondary, type GroupProps, suffers } from "../../group";
import { changed } from "../../live";
import { useLoad } from "../../load";
import { href, replace } from "../../router";
import { GroupState, WorkState } from "../../states";
import { Card } from "../../ui/layout";
import { Notice, Problem } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { Begin } from "./begin";
import { ChangePoint } from "./change";
import { Decide } from "./decide";
import { Home } from "./home";
import { History, JobSteps, Unflushed } from "./jobs";
import { AddressCard, BootProof, Machine } from "./machine";
import { Receipt } from "./receipt";
import { Tests } from "./tests";
import { VMFailbackProgress } from "./vmware";

const stages = ["Choose", "Fail over", "Commit", "Replicate back", "Fail back"] as const;

function stageOf(group: Group): (typeof stages)[number] {
  if (allows(group, "Commit")) return "Commit";
  if (group.job?.kind.endsWith("failover")) return "Fail over";
  if (group.job?.kind === "failback" || group.state === GroupState.reverseReplicating) return "Fail back";
  return atSecondary(group) ? "Replicate back" : "Choose";
}

/** Whether a job has given production a point, or is about to. One that failed later has, too. */
const promotes = ({ kind, state, steps }: Job) =>
  /failover|change/.test(kind) &&
  (state === WorkState.done || state === WorkState.running || steps.some(({ step }) => step === "promote"));

export function Failover({ group, query }: GroupProps) {
  const [warnings, warn] = useState<string[]>([]);
  const answer = useLoad((o) => api.listJobs({ group: group.id }, o), [group.id], [changed.jobs.value, group.job?.id]);
  const jobs = answer.value?.jobs ?? [];
  const job = group.job ?? jobs.at(-1);
  const stage = stageOf(group);
  const committed = stage === "Replicate back" || stage === "Fail back";
  const productionLost = committed && (suffers(group, "writer-down") || suffers(group, "failed"));
  const promotion = jobs.concat(group.job ?? []).findLast(promotes);
  const planned = promotion?.kind === "planned-failover";
  const cancelled = jobs.findLast(({ state }) => state === WorkState.done)?.kind === "cancel";
  const opened = useRef(group.epoch);
  useLayoutEffect(() => {
    // Production has moved: the point of this failover must not be offered for the next.
    if (group.epoch !== opened.current) replace(href(["groups", group.id, "failover"]));
  }, [group.epoch]);
  return (
    <>
      <ol class="journey" aria-label="Stages">
        {stages.map((name) => (
          <li key={name} aria-current={name === stage ? "step" : undefined}>
            {name}
          </li>
        ))}
      </ol>
      <Warnings of={warnings} />
      <VMFailbackProgress group={group} />
      {stage === "Choose" && job?.error && (
        <Notice tone="warn">
          <strong>The last job did not finish.</strong> {sentence(job.error)}
        </Notice>
      )}
      {stage !== "Choose" && promotion?.id !== job?.id && <Unflushed clients={promotion?.unflushed ?? []} />}
      <Tests group={group} />
      {group.placements.map((placement) => (
        <Machine key={placement.export} group={group.id} placement={placement} />
      ))}
      {(stage === "Choose" || productionLost) && (
        <Begin key={query.toString()} group={group} query={query} warn={warn} />
      )}

      <div class="columns">
        {stage === "Commit" && <Decide key={query.toString()} group={group} at={query.get("at")} planned={planned} />}
        {committed && <Home group={group} warn={warn} />}
        {job && <JobSteps job={job} />}
      </div>
      {committed && allows(group, "ChangeRecoveryPoint") && (
        <Card title="Is the data bad?">
          <div class="ways" key={`${group.epoch} ${query.get("at")}`}>
            <ChangePoint group={group} at={query.get("at") ?? "latest-clean"} />
          </div>
        </Card>
      )}
      {answer.value && group.promotion && !planned && !cancelled && <Receipt group={group} />}
      {group.machine && <AddressCard group={group} />}
      {group.machine && <BootProof group={group} />}
      <Problem error={answer.error} />
      {jobs.length > 0 && <History jobs={jobs} />}
    </>
  );
}
