// The form of a recovery plan: its stages, and their groups and actions.
import { useState } from "preact/hooks";
import type { Path } from "../../definition";
import { groups, site } from "../../live";
import { Control, Fields, List, Section, type Setting, type Settings, useForm } from "../../ui/form";

const kinds = { test: "Test", planned: "Planned", unplanned: "Unplanned" };

const node = (label: string, help: string): Setting => ({
  label,
  help,
  suggestions: site.peek()?.cluster.map(({ id }) => id),
});

export function PlanForm() {
  const general: Settings = {
    name: { label: "Name" },
    description: { label: "Description", kind: "verbatim" },
    node: node("Default node", "It serves the disks and runs the scripts."),
    unattended: {
      label: "Unattended runs",
      kind: "words",
      options: kinds,
      help: "These may not wait for a confirmation.",
    },
    accept: {
      label: "Accepted without asking",
      kind: "words",
      options: { clients: "Clients", writes: "Writes", irreversible: "Irreversible steps" },
      help: "Runs may cut off clients, lose writes or take irreversible steps, if those are listed here.",
    },
  };
  return (
    <>
      <Fields of={general} />
      <List
        title="Stages, in the order in which they run"
        path={["stages"]}
        noun="Stage"
        ordered
        add={{ "Add stage": { name: "" } }}
      >
        {(at) => <Stage at={at} />}
      </List>
    </>
  );
}

function Stage({ at }: { at: Path }) {
  const script = { "Add script": { name: "", script: "" } };
  const either = { ...script, "Add confirmation": { name: "", confirm: "" } };
  const actions = (title: string, key: string, add: typeof script) => (
    <List title={title} path={[...at, key]} noun="Action" ordered add={add}>
      {(action) => <PlanAction at={action} />}
    </List>
  );
  return (
    <>
      <Fields at={at} of={{ name: { label: "Stage name" } }} />
      {actions("Before the failover", "pre", either)}
      <List title="Groups that fail over" path={[...at, "groups"]} noun="Group" add={{ "Add group": { name: "" } }}>
        {(group) => <PlanGroup at={group} />}
      </List>
      {actions("After the failover", "post", either)}
      {actions("Cleanup", "cleanup", script)}
    </>
  );
}

/** How many names a field suggests, so that a large plan on a large site stays quick to edit. */
const mostSuggestions = 20;

function PlanGroup({ at }: { at: Path }) {
  const typed = useForm().doc.get([...at, "name"]);
  const suggestions = [...(groups.peek()?.keys() ?? [])]
    .filter((name) => name.includes(typed))
    .slice(0, mostSuggestions);
  const options: Settings = {
    node: node("Serving node", "Overrides the default node."),
    hydrate: { label: "Copy the disks to the node in the background", kind: "flag" },
    no_machine: { label: "Do not start the VM", kind: "flag" },
    create_vm: { label: "At a failback, create the VMware VM if it is gone", kind: "flag" },
    rescue_address: { label: "Address of the rescue system in a VMware VM" },
  };
  return (
    <>
      <Fields at={at} of={{ name: { label: "Group name", suggestions } }} />
      <Section title="Options" at={at} of={options} />
    </>
  );
}

function PlanAction({ at }: { at: Path }) {
  const { doc } = useForm();
  const [asks] = useState(doc.has([...at, "confirm"]) && !doc.get([...at, "script"]));
  const main: Settings = asks
    ? {
        confirm: { label: "Question", kind: "verbatim" },
        operators: { label: "Who may confirm", kind: "words", help: "Names. Empty allows every operator." },
      }
    : {
        script: { label: "Script", help: "A file name in the script directory." },
        node: node("Run on", "A node or host. Overrides the default node."),
      };
  const options: Settings = {
    when: { label: "Only in these runs", kind: "words", options: kinds, help: "Tick none for all runs." },
    direction: {
      label: "Direction",
      options: { "": "Failover and failback", failover: "Failover only", failback: "Failback only" },
    },
    timeout: { label: "Timeout", unit: "m", help: `The default is ${asks ? "no limit" : "10 minutes"}.` },
    on_error: { label: "If it fails", options: { "": "Stop only a planned run", stop: "Stop", continue: "Continue" } },
    ...(!asks && { leave: { label: "Leave its background processes running", kind: "flag" } }),
  };
  return (
    <>
      <Fields at={at} of={{ name: { label: "Action name" }, ...main }} />
      {!asks && (
        <List title="Arguments" path={[...at, "args"]} noun="Argument" ordered add={{ "Add argument": "" }}>
          {(path) => (
            <div class="fields">
              <Control path={path} setting={{ label: "Value", kind: "verbatim" }} />
            </div>
          )}
        </List>
      )}
      <Section title="Options" at={at} of={options} />
    </>
  );
}
