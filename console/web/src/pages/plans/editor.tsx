// Edits a plan, which the site validates during typing.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { sentence } from "../../format";
import { useLoad, useSettled } from "../../load";
import { flags } from "../../quote";
import { may } from "../../session";
import { Action } from "../../ui/action";
import { Equivalent } from "../../ui/command";
import { type Draft, encode, FormOrYAML, Verdict } from "../../ui/editor";
import { Card } from "../../ui/layout";
import { Notice, Problem } from "../../ui/notice";
import { PlanForm } from "./form";

export function Editor({ draft, onClose }: { draft: Draft; onClose: (saved?: string) => void }) {
  const [text, setText] = useState(draft.text);
  const settled = useSettled(text);
  const check = useLoad(
    async (o) => ({ ...(await api.validatePlan({ text: encode(settled) }, o)), text: settled }),
    [],
    [settled],
  );
  const { name, faults = [], unknown = [] } = check.value ?? {};
  const checked = check.value?.text === text;
  const replaces = name === draft.name ? draft.version : undefined;

  async function save() {
    if (name !== draft.name && (await api.listPlans({})).plans.some((plan) => plan.name === name))
      throw new Error(`A plan named ${name} already exists. Choose another name, or edit that plan.`);
    await api.putPlan({ text: encode(text), replaces });
    onClose(name);
  }

  return (
    <Card title="Definition" actions={<Verdict checked={checked} faults={faults} />}>
      <FormOrYAML label="The plan in YAML" text={text} faults={faults} onInput={setText}>
        <PlanForm />
      </FormOrYAML>
      {unknown.map((what) => (
        <Notice key={what} tone="warn">
          {sentence(what)}
        </Notice>
      ))}
      <Problem error={check.error} />
      {may("operate") && (
        <Equivalent
          of={["plan", "put", "plan.yaml", ...flags({ replaces: replaces?.toString() })]}
          note="Save the text of the YAML tab in plan.yaml."
        />
      )}
      <div class="row end">
        <button type="button" onClick={() => onClose()}>
          {text === draft.text ? "Close" : "Discard changes"}
        </button>
        <Action
          label={draft.name && name && name !== draft.name ? "Save as a new plan" : "Save"}
          kind="primary"
          disabled={!checked || faults.length > 0}
          run={save}
        />
      </div>
    </Card>
  );
}
