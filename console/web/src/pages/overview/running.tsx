// The jobs and plan runs that are under way.
import { sentence, who } from "../../format";
import { site } from "../../live";
import { href } from "../../router";
import { WorkState } from "../../states";
import { Card, Progress, Table } from "../../ui/layout";
import { Ago } from "../../ui/time";

export function Running() {
  const operations = site.value?.operations ?? [];
  if (!operations.length) return null;
  return (
    <Card title="Running jobs">
      <Table
        rows={operations}
        limit={5}
        id={({ id, plan }) => `${id} ${plan}`}
        columns={{
          Job: ({ group, plan, number, kind }) => (
            <a href={href(plan ? ["runs", plan, String(number)] : ["groups", group, "failover"])}>
              {sentence(kind.replace("-", " "))} of {plan || group}
            </a>
          ),
          Started: ({ began, by }) => (
            <>
              <Ago at={began} /> by {who(by)}
            </>
          ),
          Steps: ({ steps }) => (
            <Progress
              label="Steps done"
              done={steps.filter(({ state }) => state === WorkState.done).length}
              total={steps.length}
            />
          ),
        }}
      />
    </Card>
  );
}
