// The recovery plans of the site.
import "./plans.css";
import { api } from "../../api";
import { plural, who } from "../../format";
import { changed } from "../../live";
import { useLoad } from "../../load";
import { href } from "../../router";
import { may } from "../../session";
import { Card, Heading, Table } from "../../ui/layout";
import { Answer, Badge } from "../../ui/notice";
import { Ago } from "../../ui/time";
import { runAddress, runKind, RunState } from "./run";

export function Plans() {
  const answer = useLoad((o) => api.listPlans({}, o), [], [changed.plans.value]);
  return (
    <>
      <Heading
        title="Plans"
        actions={
          may("operate") && (
            <a class="button primary" href="#/plans?new">
              New plan
            </a>
          )
        }
      >
        A recovery plan fails over several groups in order, and can run scripts or wait for your confirmation
      </Heading>
      <Card title="Stored at this site">
        <Answer of={answer}>
          {({ plans }) => (
            <Table
              rows={plans}
              id={(plan) => plan.name}
              empty="There is no plan yet."
              columns={{
                Plan: (plan) => (
                  <>
                    <a class="name" href={href(["plans", plan.name])}>
                      {plan.name}
                    </a>
                    <small>{plan.description}</small>
                    {plan.problems.map((problem) => (
                      <small key={problem}>
                        <Badge tone="warn">Outdated</Badge> {problem}
                      </small>
                    ))}
                  </>
                ),
                Size: (plan) => plural(plan.groups.length, "group"),
                "Last run": ({ runs: [run] }) =>
                  run ? (
                    <>
                      <a href={runAddress(run)}>{runKind(run)}</a>
                      <small>
                        <Ago at={run.started} />
                      </small>
                    </>
                  ) : (
                    "Never"
                  ),
                Result: ({ runs: [run] }) => run && <RunState run={run} />,
                Changed: (plan) => (
                  <>
                    <Ago at={plan.at} />
                    <small>by {who(plan.by)}</small>
                  </>
                ),
              }}
            />
          )}
        </Answer>
      </Card>
    </>
  );
}
