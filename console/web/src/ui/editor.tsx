// The text of a plan or a policy, with the faults that the site finds beside their lines.
import "./editor.css";
import { useRef } from "preact/hooks";
import { plural } from "../format";
import type { PlanFault } from "../gen/admin/v1/plan_pb";
import { may } from "../session";
import { Badge, Hint, Notice } from "./notice";

/** What an edit begins with. A new document has neither name nor version. */
export interface Draft {
  text: string;
  name?: string;
  version?: bigint;
}

export const encode = (text: string) => new TextEncoder().encode(text);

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

export function Lines({ label, text, faults, onInput }: Props) {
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
