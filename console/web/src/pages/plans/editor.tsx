// The text of a plan, with the faults that the site finds beside their lines.
import { useEffect, useRef, useState } from "preact/hooks";
import { api } from "../../api";
import { plural, sentence } from "../../format";
import type { PlanFault } from "../../gen/admin/v1/plan_pb";
import { useLoad } from "../../load";
import { may } from "../../session";
import { Action } from "../../ui/action";
import { Card } from "../../ui/layout";
import { Badge, Hint, Notice, Problem } from "../../ui/notice";

/** What an edit begins with. A new plan has neither name nor version. */
export interface Draft {
  text: string;
  name?: string;
  version?: bigint;
}

const encode = (text: string) => new TextEncoder().encode(text);

/** The text, once the typing has paused. */
function useSettled(text: string): string {
  const [settled, setSettled] = useState(text);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(text), 300);
    return () => clearTimeout(timer);
  }, [text]);
  return settled;
}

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

  async function save() {
    if (name !== draft.name && (await api.listPlans({})).plans.some((plan) => plan.name === name))
      throw new Error(`A plan named ${name} already exists. Choose another name, or edit that plan.`);
    await api.putPlan({ text: encode(text), replaces: name === draft.name ? draft.version : undefined });
    onClose(name);
  }

  const verdict = !checked ? (
    <Badge tone="plain">Not checked yet</Badge>
  ) : faults.length ? (
    <Badge tone="bad">{plural(faults.length, "error")}</Badge>
  ) : (
    <Badge tone="good">Valid</Badge>
  );
  return (
    <Card title="Definition" actions={<span aria-live="polite">{verdict}</span>}>
      <Lines text={text} faults={faults} onInput={setText} />
      {unknown.map((what) => (
        <Notice key={what} tone="warn">
          {sentence(what)}
        </Notice>
      ))}
      <Problem error={check.error} />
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

function Lines({ text, faults, onInput }: { text: string; faults: PlanFault[]; onInput: (text: string) => void }) {
  const area = useRef<HTMLTextAreaElement>(null);
  const lines = text.split(/\r\n?|\n/);
  const beside = (line: number) =>
    faults
      .filter((fault) => fault.line === line)
      .map((fault) => fault.message)
      .join("; ");

  function jump({ line, column }: PlanFault) {
    const offset = lines.slice(0, line - 1).reduce((sum, { length }) => sum + length + 1, Math.max(column - 1, 0));
    area.current?.setSelectionRange(offset, offset);
    area.current?.focus();
  }

  return (
    <>
      <div class="editor">
        <ol aria-hidden="true">
          {lines.map((_, i) => (
            <li key={i}>{beside(i + 1) && <span>{beside(i + 1)}</span>}</li>
          ))}
        </ol>
        <textarea
          ref={area}
          aria-label="The plan in YAML"
          aria-invalid={faults.length > 0}
          value={text}
          rows={lines.length + 2}
          wrap="off"
          readOnly={!may("operate")}
          spellcheck={false}
          autocapitalize="off"
          onInput={(event) => onInput(event.currentTarget.value)}
        />
      </div>
      {faults.map((fault, i) => (
        <Notice key={i} tone="bad">
          <div class="heading">
            <div>
              <strong>
                {fault.key && `${fault.key}: `}
                {fault.message}
              </strong>
              <Hint text={fault.hint} />
            </div>
            {fault.line > 0 && (
              <button type="button" onClick={() => jump(fault)}>
                Go to line {fault.line}
              </button>
            )}
          </div>
        </Notice>
      ))}
    </>
  );
}
