// What an operator can do to one group on its page, and to several on the overview.
import type { ComponentChildren } from "preact";
import { useId, useState } from "preact/hooks";
import { api } from "../api";
import { position, sentence } from "../format";
import type { Group } from "../gen/admin/v1/admin_pb";
import { BookmarkKind } from "../gen/admin/v1/bookmark_pb";
import { may } from "../session";
import { Action } from "../ui/action";
import { Field, NameField, Option, text } from "../ui/field";
import { Hint, Notice } from "../ui/notice";

/** How a task has ended, if the site accepted it. */
export interface Outcome {
  text: string;
  failed?: boolean;
  hint?: string;
  /** The last lines of a script. */
  output?: string;
}

export interface Task {
  label: string;
  /** It weakens protection, so the operator has to type a confirmation. */
  risky?: boolean;
  /** The consequences and fields of its dialog. */
  Form: (props: { groups: Group[] }) => ComponentChildren;
  run: (group: Group, fields: FormData) => Promise<Outcome>;
}

export const pause: Task = {
  label: "Pause replication",
  risky: true,
  Form: () => (
    <>
      <p>Until you resume, new writes are not replicated, and a disaster would lose them.</p>
      <Field label="Reason" name="reason" />
    </>
  ),
  async run({ id }, fields) {
    await api.pauseGroup({ group: id, reason: text(fields, "reason") });
    return { text: "Replication is paused." };
  },
};

export const resume: Task = {
  label: "Resume replication",
  Form: () => <p>Replication continues from where it was paused.</p>,
  async run({ id }) {
    await api.resumeGroup({ group: id });
    return { text: "Replication has resumed." };
  },
};

export const bookmark: Task = {
  label: "Add bookmark",
  Form: ({ groups }) => (
    <>
      <p>
        The present state of the disks becomes a recovery point with a name.
        {groups.length > 1 && " Each group gets its own bookmark, so their times differ slightly."}
      </p>
      <NameField example="before-the-upgrade" />
      <Option name="app">Application-consistent: briefly freeze applications and file systems</Option>
    </>
  ),
  async run({ id }, fields) {
    const name = text(fields, "name");
    const kind = fields.has("app") ? BookmarkKind.APP : BookmarkKind.CRASH;
    const { position: at, notThawed } = await api.addBookmark({ group: id, name, kind });
    const added = `Added the bookmark ${name} at ${position(at)}.`;
    return notThawed ? { text: `${added} Still frozen on the host: ${notThawed}`, failed: true } : { text: added };
  },
};

export const verify: Task = {
  label: "Start verification",
  Form: () => (
    <>
      <p>The disks at both sites are compared by their checksums. They stay in use, and nothing is changed.</p>
      <Option name="changed">Read only the blocks that may have changed since they were last verified</Option>
    </>
  ),
  async run({ id }, fields) {
    await api.verify({ group: id, changed: fields.has("changed") });
    return { text: "The verification has started." };
  },
};

/** The fields "script" and "boot". */
export function ScriptOrBoot({ groups }: { groups: Group[] }) {
  const [boot, setBoot] = useState(false);
  const id = useId();
  const known = new Set(groups.flatMap(({ lastCheck: last }) => (last && !last.boot ? [last.script] : [])));
  return (
    <>
      {groups.some((group) => group.machine) && (
        <label class="option">
          <input type="checkbox" name="boot" onChange={(event) => setBoot(event.currentTarget.checked)} />
          Boot the VM instead of running a script
        </label>
      )}
      {!boot && (
        <Field
          label="Script"
          name="script"
          required
          list={id}
          help="The name of a script in the nodes' folder target.checks.scripts"
        />
      )}
      <datalist id={id}>
        {[...known].map((script) => (
          <option key={script} value={script} />
        ))}
      </datalist>
    </>
  );
}

function CheckForm({ groups }: { groups: Group[] }) {
  return (
    <>
      <p>A recovery point is opened at the secondary site and checked. Keep this tab open until the check has ended.</p>
      <ScriptOrBoot groups={groups} />
      <Option name="app">Check the newest application-consistent bookmark instead of the newest point</Option>
      <Option name="hash" on>
        Read all disks, and record their checksum in the receipt
      </Option>
    </>
  );
}

export const check: Task = {
  label: "Run check",
  Form: CheckForm,
  async run({ id }, fields) {
    const done = await api.runCheck({
      group: id,
      script: text(fields, "script"),
      boot: fields.has("boot"),
      point: fields.has("app") ? "latest-app" : "latest",
      noHash: !fields.has("hash"),
    });
    const subject = `The check of recovery point ${position(done.check)}`;
    if (done.check?.passed) return { text: `${subject} passed.` };
    const verdict = done.check?.notRun ? "could not run" : "failed";
    return { text: `${subject} ${verdict}. ${sentence(done.problem)}`, failed: true, output: done.outputTail };
  },
};

interface ButtonProps {
  task: Task;
  group: Group;
  onDone?: (outcome: Outcome) => void;
}

export function TaskButton({ task, group, onDone }: ButtonProps) {
  if (!may("operate")) return null;
  return (
    <Action label={task.label} run={(fields) => task.run(group, fields).then(onDone)}>
      <task.Form groups={[group]} />
    </Action>
  );
}

export function OutcomeNotice({ of }: { of?: Outcome }) {
  return (
    <div class="outcome" aria-live="polite">
      {of && (
        <Notice tone={of.failed ? "bad" : "good"}>
          <strong>{of.text}</strong>
          <Hint text={of.hint ?? ""} />
          {of.output && <pre>{of.output}</pre>}
        </Notice>
      )}
    </div>
  );
}
