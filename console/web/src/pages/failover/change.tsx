// Replaces the production disks with another recovery point, before or after the commit.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { prepare } from "../../call";
import type { Group } from "../../gen/admin/v1/admin_pb";
import { placed, writer } from "../../group";
import { useLoad } from "../../load";
import { pointSpec, usePoint } from "../../point";
import { Action } from "../../ui/action";
import { StateOf, Warnings } from "../../ui/point";
import { PointPicker } from "./picker";

/** Shows the point that Change point would open, and warns if it is under suspicion. */
function OtherPoint({ group, at }: { group: string; at: () => string }) {
  const other = useLoad((o) => api.resolvePoint({ group, point: at(), beforeFailover: true }, o), [group, at]);
  return (
    <>
      {other.value && (
        <p>
          <StateOf time={other.value.time} point={other.value.point} />.
        </p>
      )}
      <Warnings of={other.value?.warnings ?? []} />
    </>
  );
}

export function ChangePoint({ group, at }: { group: Group; at: string }) {
  const { id } = group;
  const [other, setOther] = useState(at);
  const typed = usePoint(other, group.epoch);
  const change = (
    <p>
      Another recovery point replaces the disks on {writer(group)}. Writes made after that point are removed from
      production, but are kept as a branch.
      {group.reverse && " Reverse replication stops."}
      {placed(group) && " The VM at the secondary site will be powered off."}
    </p>
  );
  return (
    <>
      <Action
        label="Change point"
        name={id}
        disabled={!!group.job && group.job.kind !== "reverse"}
        call={(fields) =>
          prepare("changeRecoveryPoint", {
            group: id,
            noMachine: !!group.machine && !fields.has("boot"),
            point: pointSpec(typed()),
          })
        }
      >
        {change}
        <PointPicker group={id} at={other} onChange={setOther} />
        <OtherPoint group={id} at={typed} />
        {group.machine && (
          <label>
            <input type="checkbox" name="boot" defaultChecked={placed(group)} /> Start the VM from that point
          </label>
        )}
      </Action>
      {change}
    </>
  );
}
