// The VMs of the site's vCenter, those that need attention first.
import { useState } from "preact/hooks";
import { api } from "../api";
import { count, plural, sentence } from "../format";
import type { ListVCenterMachinesResponse, VCenterMachine } from "../gen/admin/v1/vcenter_pb";
import { useLoad } from "../load";
import { href } from "../router";
import { Field, Select } from "../ui/field";
import { Card, Table } from "../ui/layout";
import { Answer, Badge, Hint, type Tone } from "../ui/notice";
import { Warnings } from "../ui/point";

/** In the order in which the VMs are listed. */
const protections: Record<string, [Tone, string]> = {
  ambiguous: ["bad", "Ambiguous"],
  unprotected: ["warn", "Not protected"],
  protected: ["good", "Protected"],
  unsupported: ["plain", "Unsupported"],
};

const rank = (machine: VCenterMachine) => Object.keys(protections).indexOf(machine.protection);

/** Shows nothing if the site is not connected to vCenter. */
export function VCenter() {
  const address = useLoad((o) => api.getVCenter({}, o), []).value?.vcenter?.address;
  return address ? <Connected address={address} /> : null;
}

/** Reads the inventory only on request, because each reading is a login at vCenter. */
function Connected({ address }: { address: string }) {
  const [readings, setReadings] = useState(0);
  const answer = useLoad((o) => api.listVCenterMachines({}, o), [readings]);
  return (
    <Card
      title={`vCenter ${address}`}
      actions={
        <button type="button" onClick={() => setReadings(readings + 1)}>
          Refresh
        </button>
      }
    >
      <Answer of={answer}>{(inventory) => <Inventory of={inventory} />}</Answer>
    </Card>
  );
}

function choices(values: string[]): Record<string, string> {
  return { "": "Any", ...Object.fromEntries(values.toSorted().map((value) => [value, value])) };
}

/** The folder of a VM and those that contain it, up to the data centre. */
const foldersOf = ({ folder }: VCenterMachine) =>
  folder
    .split("/")
    .map((_, i, parts) => parts.slice(0, i + 1).join("/"))
    .filter((path) => path);

function Inventory({ of: { machines, warnings } }: { of: ListVCenterMachinesResponse }) {
  const [name, setName] = useState("");
  const [folder, setFolder] = useState("");
  const [tag, setTag] = useState("");
  const rows = machines
    .map((machine, id) => ({ ...machine, id }))
    .filter((machine) => machine.name.toLowerCase().includes(name.trim().toLowerCase()))
    .filter((machine) => (!folder || foldersOf(machine).includes(folder)) && (!tag || machine.tags.includes(tag)))
    .toSorted((a, b) => rank(a) - rank(b));
  const done = rows.filter(({ protection }) => protection === "protected").length;
  return (
    <>
      <Warnings of={warnings} />
      <div class="row">
        <Field label="Name" type="search" value={name} onInput={(event) => setName(event.currentTarget.value)} />
        <Select
          label="Folder"
          name="folder"
          options={choices(machines.flatMap(foldersOf))}
          value={folder}
          onChange={setFolder}
        />
        <Select
          label="Tag"
          name="tag"
          options={choices(machines.flatMap(({ tags }) => tags))}
          value={tag}
          onChange={setTag}
        />
      </div>
      <p class="muted">
        {count(done)} of {plural(rows.length, "VM")} protected. To protect more, run{" "}
        <code>redoubt host install --vcenter-folder FOLDER</code> on a node.
      </p>
      <Table
        rows={rows}
        limit={50}
        id={({ id }) => id}
        empty="There is no such VM."
        columns={{
          Machine: (machine) => (
            <>
              <strong>{machine.name}</strong>
              <small>{[machine.running ? "Running" : "Off", ...machine.addresses.slice(0, 1)].join(", ")}</small>
            </>
          ),
          Protection: ({ protection, problem, hint }) => {
            const [tone, label] = protections[protection] ?? ["plain", sentence(protection)];
            return (
              <>
                <Badge tone={tone}>{label}</Badge>
                {problem && <small>{problem}</small>}
                <Hint text={hint} />
              </>
            );
          },
          Folder: (machine) => (
            <>
              {machine.folder}
              <small>{machine.tags.join(", ")}</small>
            </>
          ),
          Group: ({ group }) => group && <a href={href(["groups", group])}>{group}</a>,
        }}
      />
    </>
  );
}
