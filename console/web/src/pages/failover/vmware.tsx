// The failback of a server through vCenter, which needs nobody at the VM's console.
import { api } from "../../api";
import { prepare } from "../../call";
import { sentence } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import { Action } from "../../ui/action";
import { Hint, Notice } from "../../ui/notice";
import { Preflight, usePreflight } from "./preflight";

export function FailBackVM({ group, warn }: { group: Group; warn: (warnings: string[]) => void }) {
  function start(fields: FormData) {
    const request = {
      group: group.id,
      createVm: fields.has("create"),
      rescueAddress: (fields.get("address") as string).trim(),
    };
    return prepare("startVMFailback", request, ({ failback, warnings }) => {
      if (!failback) throw new Error(warnings[0] ?? "The group is no longer failed over.");
      warn(warnings);
    });
  }
  return (
    <Action
      label="Fail back through vCenter"
      kind="primary"
      name={group.id}
      disabled={!!group.vmFailback?.activity}
      call={start}
    >
      <Choices group={group} />
    </Action>
  );
}

/** The checks log in to vCenter, so they run only while the dialog is open. */
function Choices({ group }: { group: Group }) {
  const checks = usePreflight(group, { kind: "failback", allSteps: true, createVm: true });
  const vm = checks.value?.vm;
  return (
    <>
      <p>
        The site boots a rescue system in the server's VM, replicates back, shuts the copy down and starts the server.
        This overwrites the VM's disks, including the writes that an unplanned failover lost.
      </p>
      <Preflight of={checks} />
      {vm?.gone && (
        <label class="option">
          <input type="checkbox" name="create" required /> {vm.name} was deleted: create it from its recorded hardware
        </label>
      )}
      <label class="field">
        <span>Address of the rescue system (optional)</span>
        <input name="address" placeholder="dhcp, or 192.0.2.9/24,192.0.2.1" autocomplete="off" />
      </label>
    </>
  );
}

/** The progress of a failback through vCenter, or its failure. */
export function VMFailbackProgress({ group }: { group: Group }) {
  const failback = group.vmFailback;
  if (!failback) return null;
  const { activity, vm, hint, result } = failback;
  const trouble = failback.problem || (failback.outdated ? "" : failback.error);
  if (!activity && !trouble) return null;
  return (
    <Notice tone={trouble ? "warn" : "info"}>
      <strong>
        The failback to {vm} {activity ? `is ${activity}.` : "did not complete."}
      </strong>{" "}
      {trouble && sentence(trouble)}
      {trouble && <Hint text={hint} />}
      {activity && !result && (
        <Action label="Cancel the failback" run={() => api.cancelJob({ group: group.id })}>
          <p>Production stays at the secondary site. The VM is powered off, and the rescue image is deleted.</p>
        </Action>
      )}
    </Notice>
  );
}
