// One site policy: its text, what an edit would change, and its versions.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { type Call, prepare, useConsequences } from "../../call";
import { who } from "../../format";
import type { Consequence } from "../../gen/admin/v1/consent_pb";
import type { GetPolicyResponse } from "../../gen/admin/v1/policy_pb";
import { changed } from "../../live";
import { useLoad, useSettled } from "../../load";
import { flags, operands } from "../../quote";
import { go, href } from "../../router";
import { may } from "../../session";
import { Action } from "../../ui/action";
import { Equivalent } from "../../ui/command";
import { Consequences } from "../../ui/consequences";
import { decode, type Draft, encode, FormOrYAML, Verdict } from "../../ui/editor";
import { exampleRetention } from "../../ui/form";
import { Card, Heading, Table } from "../../ui/layout";
import { Answer, Empty, Problem } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { Previewed } from "../../ui/previewed";
import { Time } from "../../ui/time";
import { Changes, shortens } from "./changes";
import { PolicyForm, Summary } from "./form";

const example = `name: silver
description: Production servers
match:
  hosts: {env: prod}
retention: ${exampleRetention}
bookmark_every: 1h
rpo: 5m
`;

export function NewPolicy() {
  return (
    <>
      <Heading title="New policy">A policy applies settings to every group that matches its labels</Heading>
      <Editor
        draft={{ text: example }}
        onClose={(saved) => go(saved ? href(["policies", saved]) : "#/site/policies")}
      />
    </>
  );
}

export function Policy({ name }: { name: string }) {
  const answer = useLoad((o) => api.getPolicy({ name }, o), [name], [changed.policies.value]);
  const policy = answer.value;
  const [draft, setDraft] = useState<Draft>();

  async function edit(version: bigint) {
    const { text } = await api.getPolicy({ name, version });
    setDraft({ name, version: policy?.text.length ? policy.version : undefined, text: decode(text) });
  }

  function close(saved = name) {
    setDraft(undefined);
    go(href(["policies", saved]));
  }

  const actions = !!policy?.text.length && !draft && may("operate") && (
    <>
      <Action label="Edit" run={() => edit(policy.version)} />
      <Delete name={name} />
    </>
  );
  return (
    <>
      <Heading title={`Policy ${name}`} actions={actions}>
        <a href="#/site/policies">See all policies</a>
      </Heading>
      {draft ? (
        <Editor draft={draft} onClose={close} />
      ) : (
        <Answer of={answer}>{(stored) => <Stored policy={stored} edit={edit} />}</Answer>
      )}
    </>
  );
}

function Stored({ policy, edit }: { policy: GetPolicyResponse; edit: (version: bigint) => Promise<void> }) {
  return (
    <>
      <Card title="Definition">
        {policy.text.length ? <Summary text={decode(policy.text)} /> : <Empty>This policy has been deleted.</Empty>}
      </Card>
      <Card title="Versions">
        <Table
          rows={policy.versions.toReversed()}
          limit={10}
          id={({ version }) => String(version)}
          columns={{
            Version: ({ version, deleted }) => `${version}${deleted ? ", deleted" : ""}`,
            Time: ({ at }) => <Time at={at} />,
            By: ({ by }) => who(by),
          }}
          actions={({ version, deleted }) =>
            !deleted && version !== policy.version && <Action label="Edit from here" run={() => edit(version)} />
          }
        />
      </Card>
    </>
  );
}

function Delete({ name }: { name: string }) {
  return (
    <Previewed
      label="Delete"
      title={`Delete the policy ${name}`}
      preview={async () => (await api.deletePolicy({ name, dryRun: true })).changes}
      show={(changes) => <Changes of={changes} />}
      name={() => name}
      call={(_, changes) => prepare("deletePolicy", { name, shorten: shortens(changes) }, () => go("#/site/policies"))}
      command={() => ["policy", "remove", ...operands(name)]}
      commandNote="If that shortens a retention, it also needs --shorten."
    >
      <p>Its groups take their settings from other policies, or return to the defaults.</p>
    </Previewed>
  );
}

function Editor({ draft, onClose }: { draft: Draft; onClose: (saved?: string) => void }) {
  const [text, setText] = useState(draft.text);
  const settled = useSettled(text);
  const preview = useLoad(
    async (o) => ({ ...(await api.previewPolicy({ text: encode(settled) }, o)), text: settled }),
    [],
    [settled, changed.policies.value],
  );
  const { name, faults = [], changes = [], warnings = [] } = preview.value ?? {};
  const checked = preview.value?.text === text;
  const shorten = shortens(changes);
  const replaces = name === draft.name ? draft.version : undefined;

  function save(): Call {
    const put = prepare("putPolicy", { text: encode(text), replaces, shorten }, () => onClose(name));
    async function make(shown: Consequence[]) {
      if (!replaces && (await api.listPolicies({})).policies.some((policy) => policy.name === name))
        throw new Error(`A policy named ${name} already exists. Choose another name, or edit that policy.`);
      await put.make(shown);
    }
    return { ...put, make };
  }

  const label = draft.name && name && name !== draft.name ? "Save as a new policy" : "Save";
  const disabled = !checked || faults.length > 0;
  const consequences = useConsequences(may("operate") && !disabled ? save() : undefined);
  return (
    <Card title="Definition" actions={<Verdict checked={checked} faults={faults} />}>
      <FormOrYAML label="The policy in YAML" text={text} faults={faults} onInput={setText}>
        <PolicyForm />
      </FormOrYAML>
      <Problem error={preview.error} />
      <Warnings of={warnings} />
      {preview.value && !faults.length && (
        <>
          <h3>What saving changes</h3>
          <Changes of={changes} />
          <Consequences of={consequences.value ?? []} />
        </>
      )}
      {may("operate") && (
        <Equivalent
          of={["policy", "put", "policy.yaml", ...flags({ replaces: replaces?.toString(), shorten })]}
          note="Save the text of the YAML tab in policy.yaml."
        />
      )}
      <div class="row end">
        <button type="button" onClick={() => onClose()}>
          {text === draft.text ? "Close" : "Discard changes"}
        </button>
        {may("operate") &&
          (shorten ? (
            <Action label="Save and shorten retention" kind="danger" name={name} disabled={disabled} call={save}>
              <Changes of={changes.filter((change) => change.shortens)} />
            </Action>
          ) : (
            <Action label={label} kind="primary" disabled={disabled} call={save} />
          ))}
      </div>
    </Card>
  );
}
