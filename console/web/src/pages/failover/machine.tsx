// The machine of a group at the secondary site: where it runs, and the proof that it boots.
import { base64Encode } from "@bufbuild/protobuf/wire";
import { api, explain } from "../../api";
import { prepare } from "../../call";
import { duration, position, seconds, sentence } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import type { Placement } from "../../gen/admin/v1/runner_pb";
import { every } from "../../live";
import { type Loaded, useLoad } from "../../load";
import { may } from "../../session";
import { Action } from "../../ui/action";
import { Addresses, describeChange } from "../../ui/addresses";
import { Card, Facts } from "../../ui/layout";
import { Empty, Loading, Hint, Notice } from "../../ui/notice";
import { State } from "../../ui/state";
import { Time } from "../../ui/time";

const withScreen = ["booting", "ready", "unproven", "paused"];
const startable = ["off", "crashed"];

export function Machine({ group, placement }: { group: string; placement: Placement }) {
  const { state, proof, readyAfter, problem } = placement;
  const test = placement.kind === "test" ? placement.export : "";
  return (
    <Card title={test ? `VM of ${test}` : "Virtual machine"} actions={<State of={state} />}>
      {problem && (
        <Notice tone="warn">
          <strong>{sentence(problem)}</strong>
          <Hint text={placement.hint} />
        </Notice>
      )}
      <div class="columns">
        <div class="stack">
          <Facts
            of={{
              Runner: placement.runner,
              Domain: placement.domain,
              "Readiness test": proof,
              "Ready after": readyAfter && duration(seconds(readyAfter)),
              Evidence: placement.evidence.join("; "),
              "New addresses": placement.addresses.map(describeChange).join("; "),
              "Isolated network": placement.network,
              "Omitted from the VM": placement.leftOut.join(", "),
            }}
          />
          {startable.includes(state) && (
            <div class="row">
              <Action
                label="Start VM"
                kind="primary"
                name={test ? undefined : group}
                call={() => prepare("startMachine", { group, export: test })}
              >
                <p>The VM boots from the current state of its disks.</p>
              </Action>
            </div>
          )}
        </div>
        {withScreen.includes(state) && may("operate") && <LiveScreen group={group} test={test} />}
      </div>
    </Card>
  );
}

function LiveScreen({ group, test }: { group: string; test: string }) {
  const shot = useLoad((o) => api.getScreenshot({ group, export: test }, o), [group, test], [every(3)]);
  return <Screen shot={shot} label="Current screen of the VM" />;
}

/** What the address rules do to the machine. Without rules or a conflict, there is no card. */
export function AddressCard({ group }: { group: Group }) {
  const answer = useLoad((o) => api.listMachineMappings({}, o), [], [group.state, group.machine?.state, every(10)]);
  const addresses = answer.value?.addresses.find((machine) => machine.group === group.id);
  if (!addresses) return null;
  return (
    <Card title={addresses.inUse ? "Addresses in use" : "Addresses after a failover"}>
      <Addresses of={addresses} />
    </Card>
  );
}

/** The newest recovery check that started the machine. */
export function BootProof({ group: { id: group, lastCheck } }: { group: Group }) {
  const check = useLoad((o) => api.listChecks({ group }, o), [group], [lastCheck?.id]).value?.checks.find(
    ({ boot }) => boot,
  );
  if (!check?.boot) return null;
  const { runner, proof, readyAfter, screenshotSha256, evidence } = check.boot;
  return (
    <Card
      title="Last boot check"
      actions={<State of={check.notRun ? "not run" : check.passed ? "passed" : "failed"} />}
    >
      <div class="columns">
        <div>
          <Facts
            of={{
              Checked: <Time at={check.time} />,
              Point: position(check),
              Runner: runner,
              "Readiness test": proof,
              "Ready after": readyAfter && duration(seconds(readyAfter)),
              Evidence: evidence.join("; "),
            }}
          />
        </div>
        {screenshotSha256 && may("operate") && <CheckedScreen group={group} check={check.id} />}
      </div>
    </Card>
  );
}

function CheckedScreen({ group, check }: { group: string; check: string }) {
  const shot = useLoad((o) => api.getScreenshot({ group, check }, o), [group, check]);
  return <Screen shot={shot} label="Screen of the VM during the check" />;
}

function Screen({ shot, label }: { shot: Loaded<{ png: Uint8Array }>; label: string }) {
  if (!shot.value) return shot.error ? <Empty>{sentence(explain(shot.error).message)}</Empty> : <Loading />;
  return <img class="screen" alt={label} src={`data:image/png;base64,${base64Encode(shot.value.png)}`} />;
}
