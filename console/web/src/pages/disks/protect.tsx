// Protecting the disks that a host offers to the site.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { api } from "../../api";
import { type Call, prepare } from "../../call";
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
      call={(fields, done) => {
        // Without orChange, the host refuses a group that it already has.
        const { host, group, labels } = read(fields);
        const request = { host, group: group || host, labels, disks: chosenDisks(fields), onlyEmpty: true };
        return prepare("createGroup", request, done);
      }}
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
  function read(fields: FormData) {
    const disks = props.group.disks.map(({ name }) => ({ name, path: text(fields, `disk ${name}`) }));
    const missing = disks.find(({ path }) => !path);
    if (missing) throw new Error(`Choose where disk ${missing.name} is.`);
    return { disks, labels: parseLabels(text(fields, "labels")) };
  }
  return (
    <Action
      label="Choose disks"
      title={`Protect ${group} again`}
      submit="Protect"
      form="protect-again"
      call={(fields) =>
        prepare("createGroup", { host, group, ...read(fields), again: true, onlyEmpty: true }, ({ warnings }) =>
          props.onDone(warnings),
        )
      }
      command={(fields) => {
        const { disks, labels } = read(fields);
        const paths = disks.map(({ name, path }) => `${name}=${path}`);
        return [
          ...(stopped ? [["group", "protect", ...operands(group)]] : []),
          ["protect", ...flags({ host, group, label: pairs(labels) }), ...operands(...paths)],
        ];
      }}
    >
      <p>
        Choose where each of the group's disks is on {host}. The release deleted their journal, so the group is then
        Critical until you resynchronise it. Existing recovery points are kept. Its labels and its own settings must be
        set again.
      </p>
      {props.group.disks.map(({ name, size }) => (
        <PathOf key={name} name={name} size={size} host={props.host} />
      ))}
      <small>{sentence(props.host.allowHint)}.</small>
      <LabelsField />
    </Action>
  );
}

/** Asks which of a host's offers is a disk of a released group. */
function PathOf({ name, size, host }: { name: string; size: bigint; host: HostDisks }) {
  const [path, setPath] = useState("");
  const offers = host.candidates.map((c) => [c.path, `${c.path} (${c.problem || bytes(c.size)})`]);
  const options = { "": "Choose a disk", ...Object.fromEntries(offers) };
  return (
    <Select
      label={`Disk ${name}`}
      name={`disk ${name}`}
      help={`It must have ${bytes(size)}.`}
      options={options}
      value={path}
      onChange={setPath}
    />
  );
}

type Done = (answer: { warnings: string[] }) => unknown;

/** An action whose dialog stays open to show the host's warnings, if there are any. */
function WithWarnings(props: Omit<Props, "call" | "run"> & { call: (fields: FormData, done: Done) => Call }) {
  const [warnings, setWarnings] = useState<string[]>([]);
  const done: Done = (answer) => {
    setWarnings(answer.warnings);
    return answer.warnings.length ? keepOpen : undefined;
  };
  const step = warnings.length
    ? { submit: "Close", call: undefined, command: undefined, children: <Warnings of={warnings} /> }
    : { call: (fields: FormData) => props.call(fields, done) };
  return <Action {...props} {...step} onClose={() => setWarnings([])} />;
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
          <NewGroupName host={host!} />
          <LabelsField />
        </IfAllowed>
      )}
    </Answer>
  );
}

function NewGroupName({ host: { host, groups } }: { host: HostDisks }) {
  const [typed, setTyped] = useState("");
  const name = typed.trim() || host;
  const taken = groups.some((group) => group.name === name);
  return (
    <Field
      label="Group"
      name="group"
      {...nameRule}
      onInput={(event) => setTyped(event.currentTarget.value)}
      help="The disks of a new group are recovered together. Leave it empty to name the group after the host."
      error={taken ? `Group ${name} exists. Choose another name, or use Add disks on its Settings tab.` : undefined}
    />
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
      call={(fields, done) => prepare("changeGroup", { host: host.host, group, disks: chosenDisks(fields) }, done)}
      command={(fields) => ["disk", "add", ...named(host.host, group, ...chosenPaths(fields))]}
    >
      <Candidates host={host} />
    </WithWarnings>
  );
}

/** The arguments of a command for a host. A name may begin with a hyphen. */
export const named = (host: string, ...names: string[]) =>
  names.some((name) => name.startsWith("-")) ? ["--host", host, "--", ...names] : [...names, "--host", host];
