// The settings and labels that a group has on its host.
import { useState } from "preact/hooks";
import { prepare } from "../../call";
import { labels, parseLabels } from "../../format";
import type { ConfiguredGroup } from "../../gen/admin/v1/groups_pb";
import { flags, pairs } from "../../quote";
import { Action } from "../../ui/action";
import { Field, LabelsField, text } from "../../ui/field";
import { Card, Facts, Table } from "../../ui/layout";
import { Warnings } from "../../ui/point";
import { settings } from "../policy/settings";
import { named } from "./protect";

interface Props {
  host: string;
  group: ConfiguredGroup;
}

/** The keys that come first, and are shown even if they have their default. */
const common = ["link.limit", "bookmark_every", "verify.every", "journal.max", "journal.on_full"];

/** A policy's capture.mode applies to new VMs, and a group's cannot be changed. */
const keysOf = (group: ConfiguredGroup) =>
  [...new Set([...common, ...Object.keys(group.settings).sort()])].filter(
    (key) => group.settings[key] && key !== "capture.mode",
  );

/** Makes 24h of 24h0m0s. */
const brief = (value: string) => value.replace(/(?<=\dh)0m0s$|(?<=\dm)0s$/, "");

const origins: Record<string, string> = { default: "Default", command: "This group", file: "Configuration file" };

/** The value that the group has of its own, and not from a policy or by default. */
const own = (group: ConfiguredGroup, key: string) =>
  group.settings[key]?.from === "command" ? group.settings[key].value : "";

export function HostSettings({ host, group }: Props) {
  const [warnings, setWarnings] = useState<string[]>([]);
  const rows = keysOf(group)
    .map((key) => ({ key, ...group.settings[key]! }))
    .filter(({ key, from }) => common.includes(key) || from !== "default");
  return (
    <Card title="Settings" actions={group.from !== "file" && <Change host={host} group={group} onDone={setWarnings} />}>
      <Warnings of={warnings} />
      <Facts of={{ Labels: labels(group.labels) }} />
      <Table
        rows={rows}
        id={({ key }) => key}
        columns={{
          Setting: ({ key }) => settings[key]?.label ?? key,
          Value: ({ value }) => (!value || value === "0s" ? "None" : brief(value)),
          "Set by": ({ from }) => origins[from] ?? from,
        }}
      />
    </Card>
  );
}

function Change({ host, group, onDone }: Props & { onDone: (warnings: string[]) => void }) {
  const keys = keysOf(group);

  // Only what was edited is sent, so that the form does not undo what someone else has changed meanwhile.
  function read(fields: FormData) {
    const edited = keys.filter((key) => text(fields, key) !== text(fields, `was ${key}`));
    const [before, after] = [parseLabels(text(fields, "was labels")), parseLabels(text(fields, "labels"))];
    const change = {
      settings: Object.fromEntries(edited.map((key) => [key, text(fields, key)] as const).filter(([, value]) => value)),
      unset: edited.filter((key) => !text(fields, key)),
      labels: Object.fromEntries(Object.entries(after).filter(([key, value]) => before[key] !== value)),
      unlabel: Object.keys(before).filter((key) => !Object.hasOwn(after, key)),
    };
    if (Object.values(change).every((part) => !Object.keys(part).length)) throw new Error("Nothing was changed.");
    return change;
  }

  return (
    <Action
      label="Change settings"
      submit="Save settings"
      title={`Settings of ${group.name}`}
      call={(fields) =>
        prepare("changeGroup", { host, group: group.name, ...read(fields) }, ({ warnings }) => onDone(warnings))
      }
      command={(fields) => {
        const { settings, unset, labels, unlabel } = read(fields);
        const options = flags({ unset, label: pairs(labels), unlabel });
        return ["group", "set", ...options, ...named(host, group.name, ...pairs(settings))];
      }}
    >
      <Fields group={group} />
    </Action>
  );
}

/** Keeps the values that the group had when the dialog opened. */
function Fields(props: { group: ConfiguredGroup }) {
  const [group] = useState(props.group);
  const field = (key: string) => (
    <div key={key}>
      <Field
        label={settings[key]?.label ?? key}
        name={key}
        defaultValue={own(group, key)}
        placeholder={own(group, key) ? "" : brief(group.settings[key]?.value ?? "")}
        help={settings[key]?.help}
      />
      <input type="hidden" name={`was ${key}`} value={own(group, key)} />
    </div>
  );
  const keys = keysOf(group);
  return (
    <>
      <p>
        A value here overrides the policies. Leave a field empty for the policy's value, or else the default. Write
        times as in 30m or 24h.
      </p>
      {keys.filter((key) => common.includes(key)).map(field)}
      <LabelsField initial={group.labels} />
      <input type="hidden" name="was labels" value={labels(group.labels)} />
      <details>
        <summary>More settings</summary>
        <div class="stack">{keys.filter((key) => !common.includes(key)).map(field)}</div>
      </details>
    </>
  );
}
