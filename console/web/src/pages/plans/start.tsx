// What a run of a plan would do and how long it would take, what it would lose, and the button that starts it.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { prepare } from "../../call";
import { duration, plural, seconds } from "../../format";
import type { PredictedGroup, PredictPlanResponse, RecoveryPlan } from "../../gen/admin/v1/plan_pb";
import { underAttack } from "../../group";
import { changed, every, groups } from "../../live";
import { useLoad } from "../../load";
import { usePoint } from "../../point";
import { go, route } from "../../router";
import { Action } from "../../ui/action";
import { type Check, Checks } from "../../ui/checks";
import { Choice } from "../../ui/choice";
import { Card, Facts } from "../../ui/layout";
import { Answer } from "../../ui/notice";
import { Step } from "../../ui/state";
import { Time } from "../../ui/time";
import { keepsAttack } from "../failover/outlook";
import { SuspectPoints } from "../suspicion";
import { runAddress } from "./run";
import { byStage, isGroup, stepTitle } from "./steps";

const ways = {
  test: {
    kind: "test",
    direction: "failover",
    title: "Test",
    text: "Open copies of all groups at the same point in time. Production is not affected.",
  },
  planned: {
    kind: "planned",
    direction: "failover",
    title: "Planned",
    text: "Production moves to the secondary site. No writes are lost.",
  },
  unplanned: {
    kind: "unplanned",
    direction: "failover",
    title: "Unplanned",
    text: "Production restarts from a recovery point. Later writes are lost.",
  },
  failback: {
    kind: "planned",
    direction: "failback",
    title: "Failback",
    text: "Production moves back without loss. The old disks of VMware guests are overwritten.",
  },
};

export function Start({ plan }: { plan: RecoveryPlan }) {
  const unplanned = route.peek().query.get("kind") === "unplanned";
  const [way, setWay] = useState<keyof typeof ways>(unplanned ? "unplanned" : "test");
  const [typed, setTyped] = useState("");
  const attacked = plan.groups.flatMap((id) => groups.value?.get(id) ?? []).some(underAttack);
  const options = attacked ? { ...ways, planned: { ...ways.planned, text: keepsAttack } } : ways;
  const { kind, direction, text } = options[way];
  const { name } = plan;
  const at = usePoint(kind === "planned" ? "" : typed);
  const request = () => ({ name, kind, direction, point: at() });
  const prediction = useLoad(
    (o) => api.predictPlan(request(), o),
    [name, way, plan.version, at],
    [plan.runs[0]?.state, changed.jobs.value, every(10)],
  );

  const start = () => prepare("startPlan", request(), ({ run }) => run && go(runAddress(run)));

  const checks = prediction.value?.groups.flatMap(({ group, checks: own }) => own.map((c) => ({ ...c, group }))) ?? [];
  const outlook = (shown: Check[]) => (
    <>
      {kind === "unplanned" && <Points of={prediction.value?.groups ?? []} />}
      {prediction.value && (
        <SuspectPoints of={prediction.value.groups.map(({ group, point }) => ({ group, point: point?.point }))} />
      )}
      <Answer of={prediction}>{() => <Checks of={shown} />}</Answer>
    </>
  );
  return (
    <Card title="Start a run">
      <Choice label="Kind of run" options={options} value={way} onChange={setWay} />
      {kind !== "planned" && (
        <label class="field">
          Recovery point: a time, a bookmark, latest-app or latest-clean
          <input
            value={typed}
            placeholder="Latest"
            spellcheck={false}
            onInput={(event) => setTyped(event.currentTarget.value)}
          />
        </label>
      )}
      {outlook(checks)}
      {prediction.value && <Prediction of={prediction.value} />}
      <div class="row end">
        <Action
          key={String(plan.version)}
          label={`Start ${way} run`}
          kind={kind === "unplanned" ? "danger" : "primary"}
          name={kind === "test" ? undefined : name}
          call={start}
        >
          <p>{text}</p>
          <p>
            {plural(plan.groups.length, "group")}: <strong>{plan.groups.join(", ")}</strong>
          </p>
          {/* The dialog lists the clients among its consequences. */}
          {outlook(checks.filter((check) => check.name !== "clients"))}
        </Action>
      </div>
    </Card>
  );
}

/** How many groups show their point until the reader asks for all. */
const few = 4;

/** The time to which each group goes back. */
function Points({ of }: { of: PredictedGroup[] }) {
  const items = of.flatMap(({ group, point }) =>
    point ? (
      <div key={group}>
        <b>{group}</b>, back to <Time at={point.time} exact />
      </div>
    ) : (
      []
    ),
  );
  return (
    <div>
      {items.slice(0, few)}
      {items.length > few && (
        <details>
          <summary>{plural(items.length - few, "more group")}</summary>
          {items.slice(few)}
        </details>
      )}
    </div>
  );
}

function Prediction({ of }: { of: PredictPlanResponse }) {
  return (
    <>
      <div class="stages">
        {byStage(of.steps).map(([stage, steps]) => (
          <div key={stage} class="stack">
            <h3>{stage}</h3>
            <ol class="steps">
              {steps.map((step) => (
                <Step key={step.key} title={stepTitle(step)}>
                  {!isGroup(step) && <p>{step.what}</p>}
                  <small>
                    {[
                      step.node && `on ${step.node}`,
                      step.measured &&
                        `${duration(seconds(step.expected))}, measured in ${plural(step.measured, "run")}`,
                      step.assumes,
                    ]
                      .filter(Boolean)
                      .join(" · ")}
                  </small>
                </Step>
              ))}
            </ol>
          </div>
        ))}
      </div>
      <Facts
        of={{
          "Expected duration, excluding waits for confirmation": duration(seconds(of.expected)),
          "Worst case": duration(seconds(of.worst)),
        }}
      />
    </>
  );
}
