// The IP addresses that the copy of a machine gets.
import { sentence } from "../format";
import type { AddressChange, MachineAddresses } from "../gen/admin/v1/runner_pb";
import { Table } from "./layout";
import { Hint, Notice } from "./notice";

const kinds: Record<string, string> = { address: "Address", gateway: "Gateway", dns: "Name server" };

/** One change in words, for places without room for a table. */
export const describeChange = (change: AddressChange) =>
  `${kinds[change.kind] ?? change.kind} ${change.old} ${change.old === change.new ? "stays" : `becomes ${change.new}`}`;

export function Addresses({ of: { addresses, conflicts, warnings } }: { of: MachineAddresses }) {
  return (
    <>
      {conflicts.map(({ problem, hint }) => (
        <Notice key={problem} tone="bad">
          <strong>{sentence(problem)}</strong>
          <Hint text={hint} />
        </Notice>
      ))}
      <Table
        rows={addresses}
        id={(change) => change.kind + change.old}
        empty="No static address is known."
        columns={{
          Kind: ({ kind }) => kinds[kind] ?? kind,
          "At the primary site": (change) => change.old,
          "At the secondary site": (change) => (change.new === change.old ? "Unchanged" : change.new),
        }}
      />
      {warnings.length > 0 && (
        <ul>
          {warnings.map((warning) => (
            <li key={warning}>{warning}</li>
          ))}
        </ul>
      )}
    </>
  );
}
