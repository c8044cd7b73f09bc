// How long a group's recovery points are kept, and what another retention would delete.
import { api } from "../api";
import { prepare } from "../call";
import { bytes, count, duration, plural, sentence } from "../format";
import type { PlanRetentionResponse, RetentionReason } from "../gen/admin/v1/admin_pb";
import type { GroupProps } from "../group";
import { changed, every } from "../live";
import { useLoad } from "../load";
import { operands } from "../quote";
import { inWords, retentionText, spanText } from "../retention";
import { may } from "../session";
import { text } from "../ui/field";
import { Card, Facts, Table } from "../ui/layout";
import { Answer, Hint, Notice } from "../ui/notice";
import { Previewed } from "../ui/previewed";
import { RetentionFields } from "../ui/span";
import { Time } from "../ui/time";
import { Lock } from "./lock";

export function Retention({ group: { id: group } }: GroupProps) {
  const answer = useLoad((o) => api.getRetention({ group }, o), [group], [changed.policies.value, every(10)]);
  const policy = answer.value?.policy;
  return (
    <>
      <Card title="Retention" actions={policy && may("operate") && <Change group={group} policy={policy} />}>
        <Answer of={answer}>
          {(retention) => (
            <>
              {retention.stopped && (
                <Notice tone="warn">
                  <strong>Pruning has stopped:</strong> {retention.stopped}
                  <Hint text={retention.hint} />
                </Notice>
              )}
              {retention.requests.map(({ id, summary }) => (
                <Notice key={id} tone="info">
                  <strong>A request is pending:</strong> {inWords(summary)}. <a href="#/requests">See all requests</a>
                </Notice>
              ))}
              <p>{retentionText(retention.policy)}</p>
              <Facts
                of={{
                  Origin: retention.chosen
                    ? "Set for this group"
                    : retention.bySitePolicy
                      ? "Site policy"
                      : "The default",
                  "Pins and holds": count(retention.pins.filter(({ kind }) => kind !== "export").length),
                  "Freed by pruning": bytes(retention.freedBytes),
                }}
              />
              <Table
                rows={retention.tiers}
                id={({ name }) => name}
                empty="There are no recovery points yet."
                columns={{
                  Keeps: ({ name }) => sentence(name.split(" ").map(spanText).join(" ")),
                  Points: ({ points }) => count(points),
                  Stored: ({ storedBytes }) => bytes(storedBytes),
                  Oldest: ({ oldest }) => <Time at={oldest} />,
                  Newest: ({ newest }) => <Time at={newest} />,
                }}
              />
            </>
          )}
        </Answer>
      </Card>
      {answer.value && <Lock group={group} lock={answer.value.lock} />}
    </>
  );
}

function Change({ group, policy }: { group: string; policy: string }) {
  return (
    <Previewed
      label="Change retention"
      title={`Change the retention of ${group}`}
      preview={(fields) => api.planRetention({ group, policy: text(fields, "policy") })}
      show={(plan) => <Effects plan={plan} />}
      name={() => group}
      call={(_, plan) => prepare("setRetention", { group, policy: plan.policy })}
      command={(fields) => ["retention", "set", ...operands(group, text(fields, "policy"))]}
    >
      <RetentionFields initial={policy} />
      <p>From then on, this group ignores the retention in site policies.</p>
    </Previewed>
  );
}

const total = (reasons: RetentionReason[]) => reasons.reduce((sum, { points }) => sum + points, 0n);

function Effects({ plan }: { plan: PlanRetentionResponse }) {
  return (
    <>
      <p>{retentionText(plan.policy)}</p>
      <p>
        This policy keeps {plural(total(plan.keep), "recovery point")} now, including all pins and holds.
        {plan.freesAtMostBytes > 0n && ` It frees up to ${bytes(plan.freesAtMostBytes)}.`}
        {plan.needsBytes > 0n && ` It will need ${bytes(plan.needsBytes)} more, and ${bytes(plan.freeBytes)} are free.`}
      </p>
      {plan.shortAt && (
        <Notice tone="warn">
          <strong>Warning:</strong> at the present rate, space runs out on <Time at={plan.shortAt} />, when the history
          is {duration(plan.shortReachSeconds)} long.
        </Notice>
      )}
    </>
  );
}
