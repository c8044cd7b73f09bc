// Protecting the disks that a host offers to the site.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { api } from "../../api";
import { bytes, parseLabels, sentence } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import type { HostDisks } from "../../gen/admin/v1/groups_pb";
import { allows } from "../../group";
import { useLoad } from "../../load";
import { flags, operands, pairs } from "../../quote";
import { Action, keepOpen, type Props } from "../../ui/action";
import { Field, LabelsField, nameRule, Option, Select, text } from "../../ui/field";
import { Answer, Empty, Hint, Notice } from "../../ui/notice";
import { Warnings } from "../../ui/point";

function chosenPaths(fields: FormData): string[] {
  const paths = fields.getAll("path") as string[];
  if (!paths.length) throw new Error("Choose at least one disk.");
  return paths;
}

const chosenDisks = (fields: FormData) => chosenPaths(fields).map((path) => ({ path }));

export function ProtectDisk({ label = "Protect a disk", kind }: { label?: string; kind?: "primary" }) {
  const read = (fields: FormData) => ({
    host: text(fields, "host"),
    group: text(fields, "group"),
    labels: parseLabels(text(fields, "labels")),
  });
  return (
    <WithWarnings
      label={label}
      title="Protect a disk"
      submit="Protect"
      form="protect-disk"
      kind={kind}
      run={async (fields) =>
        api.createGroup({ ...read(fields), disks: chosenDisks(fields), orChange: true, onlyEmpty: true })
      }
      command={(fields) => {
        const { host, group, labels } = read(fields);
        return ["protect", ...chosenPaths(fields), ...flags({ host, group, label: pairs(labels) })];
      }}
    >
      <HostAndDisks />
    </WithWarnings>
  );
}

/** Whether the host says that it no longer has this group of disks. */
export const released = (group: Group, host?: HostDisks) =>
  !group.machine && !!host?.protectAllowed && !host.groups.some(({ name }) => name === group.id);

/** Continues a released group. The resynchronisation that follows has its own confirmation. */
export function ProtectAgain(props: { host: HostDisks; group: Group; onDone: (warnings: string[]) => void }) {
  const { host } = props.host;
  const group = props.group.id;
  const stopped = allows(props.group, "Protect");
  const read = (fields: FormData) => ({ disks: chosenDisks(fields), labels: parseLabels(text(fields, "labels")) });
  async function run(fields: FormData) {
    const request = { host, group, ...read(fields), orChange: true, onlyEmpty: true };
    if (stopped) await api.protectGroup({ group });
    props.onDone((await api.createGroup(request)).warnings);
  }
  return (
    <Action
      label="Choose disks"
      title={`Protect ${group} again`}
      submit="Protect"
      form="protect-again"
      run={run}
      command={(fields) => [
        ...(stopped ? [["group", "protect", ...operands(group)]] : []),
        ["protect", ...chosenPaths(fields), ...flags({ host, group, label: pairs(read(fields).labels) })],
      ]}
    >
      <p>
        Choose the disks that the group had on {host}: {props.group.disks.map(({ name }) => name).join(", ")}. The
        release deleted their journal, so the group is then Critical until you resynchronise it. Existing recovery
        points are kept. Its labels and its own settings must be set again.
      </p>
      <Candidates host={props.host} />
      <LabelsField />
    </Action>
  );
}

/** An action whose dialog stays open to show the host's warnings, if there are any. */
function WithWarnings(props: Omit<Props, "run"> & { run: (fields: FormData) => Promise<{ warnings: string[] }> }) {
  const [warnings, setWarnings] = useState<string[]>([]);
  async function run(fields: FormData) {
    if (warnings.length) return undefined;
    const answer = await props.run(fields);
    setWarnings(answer.warnings);
    return answer.warnings.length ? keepOpen : undefined;
  }
  const shown = warnings.length ? { submit: "Close", command: undefined, children: <Warnings of={warnings} /> } : {};
  return <Action {...props} {...shown} run={run} onClose={() => setWarnings([])} />;
}

function HostAndDisks() {
  const answer = useLoad((o) => api.listHostDisks({}, o), []);
  const [chosen, setChosen] = useState("");
  return (
    <Answer of={answer}>
      {({ hosts }) => {
        const host =
          hosts.find(({ host }) => host === chosen) ??
          hosts.find(({ candidates }) => candidates.some(({ problem }) => !problem)) ??
          hosts[0];
        if (!host) return <Empty>No host has joined yet.</Empty>;
        const options = Object.fromEntries(hosts.map(({ host }) => [host, host]));
        return (
          <>
            <Select label="Host" name="host" options={options} value={host.host} onChange={setChosen} />
            <Offer key={host.host} listed={host} />
          </>
        );
      }}
    </Answer>
  );
}

/** Asks again about a host that was too slow for the list of all hosts. */
function Offer({ listed }: { listed: HostDisks }) {
  const answer = useLoad(
    async (o) => (listed.problem ? (await api.listHostDisks({ host: listed.host }, o)).hosts[0] : listed),
    [],
    [listed],
  );
  return (
    <Answer of={answer}>
      {(host) => (
        <IfAllowed host={host!}>
          <Candidates host={host!} />
          <Field
            label="Group"
            name="group"
            {...nameRule}
            help="The disks of a group are recovered together. Leave it empty to name the group after the host."
          />
          <LabelsField />
        </IfAllowed>
      )}
    </Answer>
  );
}

/** Shows the children, or why the site cannot manage the host's disks. */
export function IfAllowed({ host, children }: { host: HostDisks; children: ComponentChildren }) {
  if (host.protectAllowed) return <>{children}</>;
  return (
    <Notice tone={host.problem ? "warn" : "plain"}>
      {sentence(host.problem) || `Host ${host.host} does not allow the site to manage its disks.`}
      <Hint text={host.hint || host.allowHint} />
    </Notice>
  );
}

function Candidates({ host: { host, candidates, allowHint } }: { host: HostDisks }) {
  return (
    <>
      <fieldset class="field">
        <legend>Disks</legend>
        {candidates.map(({ path, size, problem }) =>
          problem ? (
            <small key={path}>
              {path} cannot be protected: {problem}.
            </small>
          ) : (
            <Option key={path} name="path" value={path}>
              {path}
              <small>{bytes(size)}</small>
            </Option>
          ),
        )}
        {candidates.every(({ problem }) => problem) && <p>Host {host} offers no disk that can be protected.</p>}
        <small>{sentence(allowHint)}.</small>
      </fieldset>
      <p>
        Afterwards, use a disk only through Redoubt, and never through its path. To get a block device, run{" "}
        <code>redoubt disk attach GROUP DISK</code> on the host.
      </p>
    </>
  );
}

export function AddDisks({ host, group }: { host: HostDisks; group: string }) {
  return (
    <WithWarnings
      label="Add disks"
      title={`Add disks to ${group}`}
      run={async (fields) => api.changeGroup({ host: host.host, group, disks: chosenDisks(fields) })}
      command={(fields) => ["disk", "add", ...named(host.host, group, ...chosenPaths(fields))]}
    >
      <Candidates host={host} />
    </WithWarnings>
  );
}

/** The arguments of a command for a host. A name may begin with a hyphen. */
export const named = (host: string, ...names: string[]) =>
  names.some((name) => name.startsWith("-")) ? ["--host", host, "--", ...names] : [...names, "--host", host];
