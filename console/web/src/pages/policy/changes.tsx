// What a change of policies or labels does to the settings of groups.
import { api } from "../../api";
import { list, plural } from "../../format";
import type { PolicyChange } from "../../gen/admin/v1/policy_pb";
import { useLoad } from "../../load";
import { may } from "../../session";
import { Table } from "../../ui/layout";
import { Answer, Notice } from "../../ui/notice";
import { DeletionWaits } from "../../ui/safeguards";
import { Cost } from "../lock";
import { settingName, settingText } from "./settings";

export const shortens = (changes: PolicyChange[]) => changes.some((change) => change.shortens);

/** For how many groups the cost of a lock is estimated. */
const costsShown = 5;

function LockCost({ of: { group, to: period } }: { of: PolicyChange }) {
  const answer = useLoad((o) => api.lockRetention({ group, period, dryRun: true }, o), [group, period]);
  return (
    <div>
      <b>{group}</b>
      <Answer of={answer}>{({ cost }) => cost && <Cost of={cost} />}</Answer>
    </div>
  );
}

export function Changes({ of }: { of: PolicyChange[] }) {
  const shortened = of.filter((change) => change.shortens);
  const locked = of.filter(({ key, to, noEffect }) => key === "retention_lock" && to && !noEffect);
  return (
    <>
      {shortened.length > 0 && (
        <Notice tone="bad">
          <strong>This shortens the retention of {plural(shortened.length, "group")}:</strong>{" "}
          {list(shortened.map(({ group }) => group))}. Recovery points outside the new retention are deleted
          permanently. Pins, holds and locked points are kept.
          <DeletionWaits what="The shorter retention" />
        </Notice>
      )}
      {locked.length > 0 && (
        <Notice tone="warn">
          <strong>This asks to lock the retention of {plural(locked.length, "group")}.</strong> Once a lock is firm, no
          one can remove or shorten it, even if the nodes are full.
          {may("operate") && locked.slice(0, costsShown).map((change) => <LockCost key={change.group} of={change} />)}
        </Notice>
      )}
      <Table
        rows={[...shortened, ...of.filter((change) => !change.shortens)]}
        limit={10}
        id={({ group, key }) => `${group} ${key}`}
        empty="No setting of any group changes."
        columns={{
          Group: ({ group }) => group,
          Setting: ({ key }) => settingName(key),
          From: ({ key, from }) => settingText(key, from),
          To: ({ key, to, noEffect }) => (
            <>
              {settingText(key, to)}
              {noEffect && <small>No effect: {noEffect}</small>}
            </>
          ),
        }}
      />
    </>
  );
}
