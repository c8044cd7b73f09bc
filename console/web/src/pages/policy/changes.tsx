// What a change of policies or labels does to the settings of groups.
import { list, plural } from "../../format";
import type { PolicyChange } from "../../gen/admin/v1/policy_pb";
import { Table } from "../../ui/layout";
import { Notice } from "../../ui/notice";

export const shortens = (changes: PolicyChange[]) => changes.some((change) => change.shortens);

export function Changes({ of }: { of: PolicyChange[] }) {
  const shortened = of.filter((change) => change.shortens);
  return (
    <>
      {shortened.length > 0 && (
        <Notice tone="bad">
          <strong>This shortens the retention of {plural(shortened.length, "group")}:</strong>{" "}
          {list(shortened.map(({ group }) => group))}. Recovery points outside the new retention are deleted
          permanently. Pins and holds are kept.
        </Notice>
      )}
      <Table
        rows={[...shortened, ...of.filter((change) => !change.shortens)]}
        limit={10}
        id={({ group, key }) => `${group} ${key}`}
        empty="No setting of any group changes."
        columns={{
          Group: ({ group }) => group,
          Setting: ({ key }) => key,
          From: ({ from }) => (from ? <code>{from}</code> : "The default"),
          To: ({ to, noEffect }) => (
            <>
              {to ? <code>{to}</code> : "The default"}
              {noEffect && <small>No effect: {noEffect}</small>}
            </>
          ),
        }}
      />
    </>
  );
}
