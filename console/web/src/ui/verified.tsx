import type { Group } from "../gen/admin/v1/admin_pb";
import { Ago } from "./time";

/** Says when the content of the two sites was last compared. */
export function Verified({ group }: { group: Group }) {
  const last = group.verify?.last;
  if (!last) return <span>Not yet verified</span>;
  return (
    <span>
      {last.differingBlocks > 0n ? "Difference found" : "Verified"} <Ago at={last.finished} />
    </span>
  );
}
