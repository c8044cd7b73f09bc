// What a change of policies or labels does to the settings of groups.
import type { PolicyChange } from "../../gen/admin/v1/policy_pb";
import { Table } from "../../ui/layout";
import { settingName, settingText } from "./settings";

export const shortens = (changes: PolicyChange[]) => changes.some((change) => change.shortens);

export function Changes({ of }: { of: PolicyChange[] }) {
  const weaker = of.filter((change) => change.weakens);
  return (
    <Table
      rows={[...weaker, ...of.filter((change) => !change.weakens)]}
      limit={10}
      id={({ group, key }) => `${group} ${key}`}
      empty="No setting of any group changes."
      columns={{
        Group: ({ group }) => group,
        Setting: ({ key }) => settingName(key),
        From: ({ key, from }) => settingText(key, from),
        To: ({ key, to, noEffect, weakens }) => (
          <>
            {settingText(key, to)}
            {weakens && <small>Weakens protection</small>}
            {noEffect && <small>No effect: {noEffect}</small>}
          </>
        ),
      }}
    />
  );
}
