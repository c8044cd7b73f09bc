// The form that archives a group's newest recovery point.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { groups } from "../../live";
import { flags } from "../../quote";
import { Action, type Props } from "../../ui/action";
import { Field, Select, text } from "../../ui/field";

const daySeconds = 86_400;

export function ArchiveNow({ kind }: Pick<Props, "kind">) {
  const names = [...(groups.value?.keys() ?? [])].toSorted();
  const [chosen, setChosen] = useState<string>();
  const group = chosen ?? names[0] ?? "";
  const days = (fields: FormData) => Number(text(fields, "days"));
  return (
    <Action
      label="Archive a point"
      kind={kind}
      disabled={!group}
      command={(fields) => ["archive", "now", group, ...flags({ keep: `${days(fields)}d` })]}
      run={(fields) => api.archivePoint({ group, keep: { seconds: BigInt(days(fields) * daySeconds) } })}
    >
      <p>
        The group's newest recovery point is uploaded in the background. To archive points regularly, add a schedule to
        a policy.
      </p>
      <Select
        label="Group"
        name="group"
        options={Object.fromEntries(names.map((name) => [name, name]))}
        value={group}
        onChange={setChosen}
      />
      <Field
        label="Days to keep it"
        name="days"
        type="number"
        min={1}
        required
        defaultValue="7"
        help="In a bucket, no one can delete the point or shorten this time."
      />
    </Action>
  );
}
