// The virtual machines of all hosts, the unprotected ones first, and the hosts as whole servers.
import { useState } from "preact/hooks";
import { api } from "../api";
import { prepare } from "../call";
import { bytes, count, list, parseLabels, plural, sentence } from "../format";
import type { HostInventory, InventoryMachine } from "../gen/admin/v1/inventory_pb";
import { changed, every } from "../live";
import { useLoad } from "../load";
import { pairs } from "../quote";
import { href } from "../router";
import { Action } from "../ui/action";
import { Field, LabelsField, Option, Select, text } from "../ui/field";
import { Card, Heading, Progress, Table } from "../ui/layout";
import { Answer, Badge, Empty, Hint, Notice, type Tone } from "../ui/notice";
import { Previewed } from "../ui/previewed";
import { Plan, Release, Servers, vmCommand } from "./servers";
import { VCenter } from "./vcenter";

const protections: Record<string, [Tone, string]> = {
  unprotected: ["warn", "Not protected"],
  blocked: ["bad", "Cannot be protected"],
  protecting: ["info", "Moving disks"],
  moving: ["info", "Moving disks"],
  failed: ["bad", "Failed"],
  releasing: ["info", "Releasing"],
  "release-failed": ["bad", "Release failed"],
  partial: ["warn", "Partly protected"],
  protected: ["good", "Protected"],
};

const isProtected = (machine: InventoryMachine) => machine.protection === "protected";

export function Machines() {
  const answer = useLoad((o) => api.listMachines({}, o), [], [changed.hosts.value, every(5)]);
  const machines = answer.value?.hosts.flatMap((host) => host.machines);
  return (
    <>
      <Heading title="VMs and servers">
        {!!machines?.length &&
          `${count(machines.filter(isProtected).length)} of ${plural(machines.length, "machine")} protected`}
      </Heading>
      <VCenter />
      <Answer of={answer}>
        {({ hosts }) => {
          const others = hosts.filter(({ state }) => state === "no-libvirt");
          return (
            <>
              {hosts.map((host) => !others.includes(host) && <Host key={host.host} host={host} />)}
              <Servers hosts={hosts} />
              {!hosts.length && (
                <Empty>
                  No host has joined yet. <a href="#/site/hosts">Add a host</a>
                </Empty>
              )}
              {others.length > 0 && (
                <Empty>
                  There is no libvirt or Proxmox on {list(others.map(({ host }) => host))}. To protect a disk there, run{" "}
                  <code>redoubt protect PATH</code> on the host.
                </Empty>
              )}
            </>
          );
        }}
      </Answer>
    </>
  );
}

function Host({ host }: { host: HostInventory }) {
  const title = `Host ${host.host}`;
  if (host.state !== "listed")
    return (
      <Card title={title}>
        <Notice tone="warn">
          <strong>Its machines cannot be listed:</strong> {host.problem}
          <Hint text={host.hint} />
        </Notice>
      </Card>
    );
  return (
    <Card title={title}>
      {!host.protectAllowed && !host.machines.every(isProtected) && (
        <Notice tone="plain">
          This host does not allow the site to protect its machines.
          <Hint text={host.allowHint} />
        </Notice>
      )}
      <Table
        rows={host.machines.toSorted((a, b) => Number(isProtected(a)) - Number(isProtected(b)))}
        limit={20}
        id={({ name }) => name}
        empty="This host has no virtual machines."
        columns={{
          Machine: ({ name, title, state }) => (
            <>
              <strong>{title ? `${name} (${title})` : name}</strong>
              <small>{sentence(state)}</small>
            </>
          ),
          Protection: (machine) => <Protection machine={machine} />,
          Disks: ({ disks }) =>
            disks.map((disk) => (
              <p key={disk.target}>
                {disk.target}
                {disk.excluded && ", excluded"}
                <small>{disk.problem || disk.source}</small>
              </p>
            )),
          Group: ({ group }) => group && <a href={href(["groups", group])}>{group}</a>,
        }}
        actions={
          host.protectAllowed &&
          ((machine) => (
            <>
              {protectable(machine) && <Protect host={host} machine={machine} />}
              {host.server && releasable(machine) && (
                <Release host={host.host} name={machine.name} manageHint={host.manageHint}>
                  {machine.capture === "snapshot"
                    ? "The machine keeps its disks, but gets no more recovery points."
                    : "The disks are copied into ordinary images, and a running machine keeps running. The protected images stay on the host."}
                </Release>
              )}
              {["protecting", "failed"].includes(machine.protection) && (
                <Cancel verb="protect" host={host.host} name={machine.name} />
              )}
              {["releasing", "release-failed"].includes(machine.protection) && (
                <Cancel verb="release" host={host.host} name={machine.name} />
              )}
            </>
          ))
        }
      />
    </Card>
  );
}

function Protection({ machine }: { machine: InventoryMachine }) {
  const { protection, doneBytes, totalBytes, problem, hint, warnings } = machine;
  const shown = protection === "blocked" && machine.snapshotPossible ? "unprotected" : protection;
  const [tone, label] = protections[shown] ?? ["plain", sentence(protection)];
  return (
    <>
      <Badge tone={tone}>{label}</Badge>
      {machine.capture === "snapshot" && <small>By snapshots</small>}
      {totalBytes > 0n && (
        <>
          <Progress label="Disks moved" done={doneBytes} total={totalBytes} />
          <small>
            {bytes(doneBytes)} of {bytes(totalBytes)}
          </small>
        </>
      )}
      {problem && <p>{sentence(problem)}</p>}
      <Hint text={hint} />
      {shown !== protection && <small>Snapshot capture may protect it as it is.</small>}
      {warnings.map((warning) => (
        <small key={warning}>{warning}</small>
      ))}
    </>
  );
}

/** A blocked machine can be protected by snapshots, or without the disks that are at fault. */
function protectable({ protection, disks, snapshotPossible }: InventoryMachine): boolean {
  if (snapshotPossible && protection === "blocked") return true;
  if (protection === "blocked") return disks.some((disk) => disk.problem) && disks.some((disk) => !disk.problem);
  return ["unprotected", "partial", "failed"].includes(protection);
}

const releasable = ({ protection }: InventoryMachine) =>
  ["protected", "partial", "release-failed"].includes(protection);

const captures = { "": "As the policies say", continuous: "Continuous", snapshot: "Snapshots" };

const effects: Record<string, string> = {
  "": "Capture is continuous unless a policy sets capture.mode. The preview shows what happens to the disks.",
  continuous: "The disks are copied into images that Redoubt serves, and every write is a recovery point.",
  snapshot: "The machine keeps its own disks, and gets one recovery point per interval.",
};

function Protect({ host: inventory, machine }: { host: HostInventory; machine: InventoryMachine }) {
  const { host } = inventory;
  const onlySnapshots = inventory.hypervisor === "proxmox";
  const { name, group } = machine;
  const [chosen, setChosen] = useState(onlySnapshots ? "snapshot" : "");
  const capture = machine.capture || chosen;
  const disks = machine.disks.filter((disk) => !disk.protected);
  const leftOut = (fields: FormData) =>
    disks.map(({ target }) => target).filter((target) => !fields.getAll("disk").includes(target));

  function request(fields: FormData) {
    const exclude = leftOut(fields);
    return {
      host,
      name,
      group: text(fields, "group"),
      labels: parseLabels(text(fields, "labels")),
      exclude: exclude.length ? exclude : ["none"],
      capture,
      interval: text(fields, "interval"),
    };
  }

  function command(fields: FormData) {
    const exclude = leftOut(fields).join() || (disks.some((disk) => disk.excluded) && "none");
    const label = pairs(parseLabels(text(fields, "labels")));
    return vmCommand("protect", name, {
      host,
      group: text(fields, "group"),
      label,
      exclude,
      capture: group ? "" : capture,
      interval: text(fields, "interval"),
    });
  }

  return (
    <Previewed
      label="Protect"
      title={`Protect ${name}`}
      kind="primary"
      preview={async (fields) => ({
        ...(await api.protectMachine({ ...request(fields), dryRun: true })),
        excluded: leftOut(fields),
      })}
      show={({ notes, warnings, excluded }) => (
        <Plan
          notes={notes}
          warnings={excluded.length ? [...warnings, `${list(excluded)} cannot be recovered.`] : warnings}
        />
      )}
      call={(fields) => prepare("protectMachine", request(fields))}
      command={command}
    >
      {!onlySnapshots && !group && (
        <Select label="Capture" name="capture" options={captures} value={chosen} onChange={setChosen} />
      )}
      <p>{effects[capture]} A running machine keeps running.</p>
      {capture === "snapshot" && (
        <Field
          label="Interval"
          name="interval"
          help="Such as 30s or 5m. Leave it empty for the policy's interval, or else 10s."
        />
      )}
      <fieldset class="field">
        <legend>Disks to protect</legend>
        {disks.map((disk) => (
          <Option
            key={disk.target + capture}
            name="disk"
            value={disk.target}
            on={!disk.excluded && (!disk.problem || capture === "snapshot")}
          >
            {disk.target}
            <small>{disk.problem || disk.source}</small>
          </Option>
        ))}
      </fieldset>
      {!group && (
        <>
          <Field label="Group" name="group" help="Leave it empty to name the group after the machine." />
          <LabelsField />
        </>
      )}
    </Previewed>
  );
}

function Cancel({ verb, host, name }: { verb: "protect" | "release"; host: string; name: string }) {
  return (
    <Action
      label="Cancel move"
      title={`Cancel the move of ${name}`}
      run={() => api[`${verb}Machine`]({ host, name, cancel: true })}
      command={() => vmCommand(verb, name, { host, cancel: true })}
    >
      <p>
        The new images are deleted. The machine keeps its old disks, which stay{" "}
        {verb === "protect" ? "unprotected" : "protected"}.
      </p>
    </Action>
  );
}
