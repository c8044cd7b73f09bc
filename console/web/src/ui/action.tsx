// Buttons that change something, and the dialog that asks first.
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { stopWaiting } from "../api";
import { type Call, useConsequences } from "../call";
import type { Consequence } from "../gen/admin/v1/consent_pb";
import { noMajority } from "../live";
import { useAction, useSlow } from "../load";
import { href, replace, route } from "../router";
import { may, type Right } from "../session";
import { type Commands, FormCommand, type Note } from "./command";
import { ConfirmClients, Preview } from "./consequences";
import { useFormValue } from "./formvalue";
import { Notice, Problem } from "./notice";

/** What an action returns if its dialog has a further step. */
export const keepOpen = Symbol();

export interface Props {
  label: string;
  /** The label of the dialog's button, if it differs. */
  submit?: string;
  /** Called when the dialog has closed. */
  onClose?: () => void;
  /**
   * The call that the action makes, from the values of the fields among the children. The dialog shows the call's
   * consequences, and accepts exactly those. Use it for every call that can destroy something.
   */
  call?: (fields: FormData) => Call;
  /** What the action does if it has no `call`. */
  run?: (fields: FormData) => Promise<unknown>;
  kind?: "primary" | "danger";
  right?: Right;
  disabled?: boolean;
  /** A node does it alone. Every other action is switched off while the site has no majority. */
  local?: boolean;
  /** The dialog's heading; by default the label. */
  title?: string;
  /** What the operator has to type: the name of what is at stake. */
  name?: string;
  /** Why the action cannot be done here, and what to do instead. The dialog then shows nothing else. */
  obstacle?: ComponentChildren;
  /** The equivalent command, which the dialog shows and keeps up to date. */
  command?: (fields: FormData) => Commands;
  /** What a reader of the command has to know, such as which file must hold a secret. */
  commandNote?: Note;
  /** The dialog opens by itself if the page's address has this value in `?form=`. */
  form?: string;
  /** An explanation and fields, shown in a dialog. Without any the button acts at once. */
  children?: ComponentChildren;
}

const perform = async ({ call, run }: Props, fields: FormData, shown: Consequence[] = []) =>
  call ? call(fields).make(shown) : run?.(fields);

export function Action(props: Props) {
  const [asking, setAsking] = useState(false);
  const { busy, error, run } = useAction();
  const allowed = may(props.right ?? "operate");
  const blocked = !props.local && noMajority.value;
  const { path, query } = route.value;
  const addressed = allowed && query.get("form") === props.form;
  useLayoutEffect(() => {
    if (!addressed) return;
    setAsking(true);
    replace(href(path, Object.fromEntries([...query].filter(([key]) => key !== "form"))));
  }, [addressed]);
  const close = () => {
    setAsking(false);
    props.onClose?.();
  };
  const click = () => (props.children ? setAsking(true) : void run(() => perform(props, new FormData())));
  return (
    <>
      <button
        type="button"
        class={props.kind}
        disabled={!allowed || blocked || props.disabled || busy}
        aria-busy={busy}
        title={
          !allowed ? "This action needs the role operator." : blocked ? "The secondary site has no quorum." : undefined
        }
        onClick={click}
      >
        {props.label}
      </button>
      {busy && <StillWaiting button />}
      <Problem error={error} />
      {asking && <Dialog {...props} onClose={close} />}
    </>
  );
}

export function NoMajority() {
  return (
    <Notice tone="bad">
      <strong>The secondary site has no quorum.</strong> No failover or other change is possible until more than half of
      its nodes are up. <a href="#/site">See the nodes</a>
    </Notice>
  );
}

/** Shown while an action is under way. It says nothing unless that takes long. */
function StillWaiting({ button }: { button?: boolean }) {
  if (!useSlow()) return null;
  return (
    <div class="notice info row" role="status">
      The operation has not finished yet.
      {button && (
        <button type="button" onClick={stopWaiting}>
          Stop waiting
        </button>
      )}
    </div>
  );
}

function Dialog(props: Props) {
  const { label, title, name, kind, disabled, obstacle, children, onClose } = props;
  const blocked = !props.local && noMajority.value;
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  const [typed, setTyped] = useState("");
  const action = useAction();
  const form = useRef<HTMLFormElement>(null);
  const call = useFormValue(form, obstacle ? undefined : props.call);
  const consequences = useConsequences(call);
  const shown = consequences.value ?? [];
  // A slow preview must not hold up an emergency. The daemon refuses whatever has not been shown.
  const slow = useSlow(call?.request);
  const previewing = !consequences.value && !consequences.error && !slow;
  useLayoutEffect(() => {
    dialog.current?.showModal();
    // The first field gets the keys, and a long dialog is still read from its top.
    dialog.current?.querySelector<HTMLElement>("input, select")?.focus({ preventScroll: true });
    dialog.current?.scrollTo(0, 0);
  }, []);

  const confirmed = !name || typed.trim() === name;
  const ready = confirmed && !previewing && !blocked && !disabled;

  async function submit(fields: FormData) {
    let result: unknown;
    const accepted = await action.run(async () => (result = await perform(props, fields, shown)));
    if (accepted && result !== keepOpen) dialog.current?.close();
  }

  return (
    <dialog
      ref={dialog}
      aria-labelledby={id}
      onClose={onClose}
      onCancel={(event) => {
        if (!action.busy) return;
        event.preventDefault(); // the dialog stays to say what became of the request
        stopWaiting();
      }}
    >
      <form
        ref={form}
        class="stack"
        onSubmit={(event) => {
          event.preventDefault();
          void submit(new FormData(event.currentTarget));
        }}
      >
        <h2 id={id}>{title ?? label}</h2>
        {obstacle || children}
        <Preview of={consequences} />
        <ConfirmClients of={shown} />
        {!obstacle && props.command && <FormCommand of={props.command} note={props.commandNote} />}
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
        {blocked && <NoMajority />}
        {action.busy && <StillWaiting />}
        <Problem error={action.error} />
        <div class="row end">
          <button type="button" onClick={() => (action.busy ? stopWaiting() : dialog.current?.close())}>
            {action.busy ? "Stop waiting" : "Back"}
          </button>
          {!obstacle && (
            <button type="submit" class={kind ?? "primary"} aria-busy={action.busy} disabled={action.busy || !ready}>
              {props.submit ?? label}
            </button>
          )}
        </div>
      </form>
    </dialog>
  );
}
