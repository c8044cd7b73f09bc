// Edits a plan or a policy in a form or as YAML, and shows the faults that the site finds.
import "./editor.css";
import type { ComponentChildren } from "preact";
import { useRef, useState } from "preact/hooks";
import { Definition } from "../definition";
import { plural } from "../format";
import type { PlanFault } from "../gen/admin/v1/plan_pb";
import { may } from "../session";
import { FormContext } from "./form";
import { Badge, Hint, Notice } from "./notice";

/** What an edit begins with. A new document has neither name nor version. */
export interface Draft {
  text: string;
  name?: string;
  version?: bigint;
}

export const encode = (text: string) => new TextEncoder().encode(text);

/** The site stores a file as it was given, which may have comments in a Windows code page. */
export function decode(text: Uint8Array): string {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(text);
  } catch {
    // Only the lines that are not UTF-8 are in the code page.
    const end = text.indexOf(10) + 1;
    if (!end || end === text.length) return new TextDecoder("windows-1252").decode(text);
    return decode(text.subarray(0, end)) + decode(text.subarray(end));
  }
}

export function Verdict({ checked, faults }: { checked: boolean; faults: PlanFault[] }) {
  const verdict = !checked ? (
    <Badge tone="plain">Not checked yet</Badge>
  ) : faults.length ? (
    <Badge tone="bad">{plural(faults.length, "error")}</Badge>
  ) : (
    <Badge tone="good">Valid</Badge>
  );
  return <span aria-live="polite">{verdict}</span>;
}

interface Props {
  label: string;
  text: string;
  faults: PlanFault[];
  onInput: (text: string) => void;
}

/** The form calls stages[0] "Stage 1". */
const countFromOne = (key: string) =>
  key.replace(/s?\[(\d+)](\.?)/g, (_, i: string, more: string) => ` ${+i + 1}${more && ", "}`);

/** The children are the form. The text stays exactly as it is until a field is changed. */
export function FormOrYAML({ children, ...props }: Props & { children: ComponentChildren }) {
  const { text, faults, onInput } = props;
  const [{ doc }, setForm] = useState(() => ({ doc: Definition.parse(text) }));
  const unreadable = !doc && !Definition.parse(text);

  function changed() {
    setForm({ doc }); // Some changes show in the form but not in the text.
    onInput(String(doc));
  }

  return (
    <>
      <div class="tabs views">
        <button
          type="button"
          aria-pressed={!!doc}
          disabled={unreadable}
          onClick={() => setForm({ doc: doc ?? Definition.parse(text) })}
        >
          Form
        </button>
        <button type="button" aria-pressed={!doc} onClick={() => setForm({ doc: undefined })}>
          YAML
        </button>
      </div>
      {doc ? (
        <FormContext.Provider value={{ doc, faults, changed }}>
          <fieldset class="stack form" disabled={!may("operate")}>
            {children}
          </fieldset>
          <Faults of={faults.map((fault) => ({ ...fault, key: countFromOne(fault.key) }))} />
        </FormContext.Provider>
      ) : (
        <Lines {...props} />
      )}
      {unreadable && <p class="muted">The form is unavailable, because it cannot read this YAML.</p>}
    </>
  );
}

function Lines({ label, text, faults, onInput }: Props) {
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
          aria-label={label}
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
      <Faults of={faults} jump={jump} />
    </>
  );
}

function Faults({ of, jump }: { of: PlanFault[]; jump?: (fault: PlanFault) => void }) {
  return (
    <>
      {of.map((fault, i) => (
        <Notice key={i} tone="bad">
          <div class="heading">
            <div>
              <strong>
                {fault.key && `${fault.key}: `}
                {fault.message}
              </strong>
              <Hint text={fault.hint} />
            </div>
            {jump && fault.line > 0 && (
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
