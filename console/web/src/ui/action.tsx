// Buttons that change something, and the dialog that asks first.
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { useAction } from "../load";
import { may, type Right } from "../session";
import { Problem } from "./notice";

interface Props {
  label: string;
  /** Gets the values of the fields among the children. */
  run: (fields: FormData) => Promise<unknown>;
  kind?: "primary" | "danger";
  right?: Right;
  disabled?: boolean;
  /** The dialog's heading; by default the label. */
  title?: string;
  /** What the operator has to type: the name of what is at stake. */
  name?: string;
  /** Consequences and fields, shown in a dialog. Without any the button acts at once. */
  children?: ComponentChildren;
}

export function Action(props: Props) {
  const [asking, setAsking] = useState(false);
  const { busy, error, run } = useAction();
  const allowed = may(props.right ?? "operate");
  const click = () => (props.children ? setAsking(true) : void run(() => props.run(new FormData())));
  return (
    <>
      <button
        type="button"
        class={props.kind}
        disabled={!allowed || props.disabled || busy}
        aria-busy={busy}
        title={allowed ? undefined : "This needs the role operator."}
        onClick={click}
      >
        {props.label}
      </button>
      <Problem error={error} />
      {asking && <Dialog {...props} onClose={() => setAsking(false)} />}
    </>
  );
}

function Dialog({ label, title, name, kind, disabled, children, run, onClose }: Props & { onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  const [typed, setTyped] = useState("");
  const action = useAction();
  useLayoutEffect(() => dialog.current?.showModal(), []);

  async function submit(form: HTMLFormElement) {
    if (await action.run(() => run(new FormData(form)))) dialog.current?.close();
  }

  return (
    <dialog
      ref={dialog}
      aria-labelledby={id}
      onClose={onClose}
      onCancel={(event) => action.busy && event.preventDefault()}
    >
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault();
          void submit(event.currentTarget);
        }}
      >
        <h2 id={id}>{title ?? label}</h2>
        {children}
        {name && (
          <label class="field">
            <span>
              Type <code>{name}</code> to confirm
            </span>
            <input
              value={typed}
              onInput={(event) => setTyped(event.currentTarget.value)}
              autocomplete="off"
              autocapitalize="off"
              spellcheck={false}
            />
          </label>
        )}
        <Problem error={action.error} />
        <div class="row end">
          <button type="button" disabled={action.busy} onClick={() => dialog.current?.close()}>
            Back
          </button>
          <button
            type="submit"
            class={kind ?? "primary"}
            aria-busy={action.busy}
            disabled={action.busy || disabled || typed.trim() !== (name ?? "")}
          >
            {label}
          </button>
        </div>
      </form>
    </dialog>
  );
}
