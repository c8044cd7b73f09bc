// One recovery plan: what it would do, its text, and its runs.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { prepare } from "../../call";
import { who } from "../../format";
import type { PlanRun } from "../../gen/admin/v1/plan_pb";
import { changed, groups } from "../../live";
import { useLoad } from "../../load";
import { operands } from "../../quote";
import { go, href } from "../../router";
import { may } from "../../session";
import { Action } from "../../ui/action";
import { decode, type Draft } from "../../ui/editor";
import { Card, Heading, Table } from "../../ui/layout";
import { Answer } from "../../ui/notice";
import { Ago, Time, took } from "../../ui/time";
import { Editor } from "./editor";
import { runAddress, runKind, RunState } from "./run";
import { Start } from "./start";

export function Plan({ name }: { name: string }) {
  const answer = useLoad(async (o) => (await api.getPlan({ name }, o)).plan, [name], [changed.plans.value]);
  const plan = answer.value;
  const [draft, setDraft] = useState<Draft>();

  function close(saved = name) {
    setDraft(undefined);
    go(href(["plans", saved]));
  }

  const actions = plan && !draft && (
    <>
      <button type="button" onClick={() => setDraft({ name, version: plan.version, text: decode(plan.text) })}>
        {may("operate") ? "Edit" : "Show definition"}
      </button>
      <Action
        label="Delete"
        title={`Delete the plan ${name}`}
        name={name}
        call={() => prepare("deletePlan", { name }, () => go("#/plans"))}
        command={() => ["plan", "remove", ...operands(name)]}
      >
        <p>The plan's groups stay protected.</p>
      </Action>
    </>
  );
  return (
    <>
      <Heading title={name} actions={actions}>
        {plan && (
          <p>
            {plan.description && `${plan.description} · `}Version {String(plan.version)}, by {who(plan.by)},{" "}
            <Ago at={plan.at} />
          </p>
        )}
      </Heading>
      {draft ? (
        <Editor draft={draft} onClose={close} />
      ) : (
        <Answer of={answer}>
          {() =>
            plan && (
              <>
                <Start plan={plan} />
                <Runs runs={plan.runs} />
              </>
            )
          }
        </Answer>
      )}
    </>
  );
}

export function NewPlan() {
  const [group = "GROUP"] = groups.peek()?.keys() ?? [];
  const text = `version: 1
name: my-plan
stages:
  - name: first
    groups:
      - name: "${group}"
    post:
      - name: check
        confirm: Does the application respond?
`;
  return (
    <>
      <Heading title="New plan" />
      <Editor draft={{ text }} onClose={(saved) => go(saved ? href(["plans", saved]) : "#/plans")} />
    </>
  );
}

function Runs({ runs }: { runs: PlanRun[] }) {
  return (
    <Card title="Runs">
      <Table
        rows={runs}
        id={(run) => run.id}
        empty="This plan has never run. A test run does not affect production."
        columns={{
          Run: (run) => <a href={runAddress(run)}>{run.id}</a>,
          Kind: runKind,
          Result: (run) => <RunState run={run} />,
          By: (run) => who(run.by),
          Started: (run) => <Time at={run.started} />,
          Duration: (run) => took(run.started, run.ended),
        }}
      />
    </Card>
  );
}
