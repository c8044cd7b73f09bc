// What a run of a plan would do and how long it would take, and the button that starts it.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { duration, plural, seconds } from "../../format";
import type { PredictPlanResponse, RecoveryPlan } from "../../gen/admin/v1/plan_pb";
import { atSecondary } from "../../group";
import { groups } from "../../live";
import { useLoad } from "../../load";
import { pointText } from "../../point";
import { go } from "../../router";
import { Action } from "../../ui/action";
import { Choice } from "../../ui/choice";
import { Card, Facts } from "../../ui/layout";
import { Answer, Notice } from "../../ui/notice";
import { Step } from "../../ui/state";
import { runAddress } from "./run";
import { byStage, isGroup, stepTitle } from "./steps";

const ways = {
  test: {
    kind: "test",
    direction: "failover",
    title: "Test",
    text: "All groups open at one instant, alongside production.",
  },
  planned: {
    kind: "planned",
    direction: "failover",
    title: "Planned",
    text: "Production moves to the secondary site. No write is lost.",
  },
  unplanned: {
    kind: "unplanned",
    direction: "failover",
    title: "Unplanned",
    text: "A point becomes production. Later writes are lost.",
  },
  failback: {
    kind: "planned",
    direction: "failback",
    title: "Failback",
    text: "Production moves home to the primary site. No write is lost.",
  },
};

export function DryRun({ plan }: { plan: RecoveryPlan }) {
  const [way, setWay] = useState<keyof typeof ways>("test");
  const { kind, direction, text } = ways[way];
  const { name } = plan;
  const prediction = useLoad(
    (o) => api.predictPlan({ name, kind, direction }, o),
    [name, way, plan.version],
    [plan.runs[0]?.state],
  );

  async function start(fields: FormData) {
    const point = pointText((fields.get("point") as string | null) ?? "") || (kind === "unplanned" ? "latest" : "");
    const { run } = await api.startPlan({ name, kind, direction, point });
    if (run) go(runAddress(run));
  }

  return (
    <Card title="Dry run">
      <Choice label="Kind of run" options={ways} value={way} onChange={setWay} />
      <Answer of={prediction}>{(value) => <Prediction of={value} />}</Answer>
      <div class="row end">
        <Action
          key={String(plan.version)}
          label={`Start ${way} run`}
          kind={kind === "unplanned" ? "danger" : "primary"}
          name={kind === "test" ? undefined : name}
          run={start}
        >
          <p>{text}</p>
          <p>
            {plural(plan.groups.length, "group")}: <strong>{plan.groups.join(", ")}</strong>
          </p>
          {kind === "unplanned" && <StillAnswering names={plan.groups} />}
          {kind !== "planned" && (
            <label class="field">
              Recovery point: a time, latest-app or bookmark:NAME
              <input name="point" placeholder="The newest" />
            </label>
          )}
        </Action>
      </div>
    </Card>
  );
}

function StillAnswering({ names }: { names: string[] }) {
  const alive = names.filter((name) => {
    const group = groups.value?.get(name);
    return group?.link?.connected && !atSecondary(group);
  });
  return alive.length ? (
    <Notice tone="warn">
      <strong>The primary of {alive.join(", ")} still answers.</strong> A planned run loses nothing.
    </Notice>
  ) : null;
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
          "Expected, without confirmations": duration(seconds(of.expected)),
          "At worst": duration(seconds(of.worst)),
        }}
      />
    </>
  );
}
