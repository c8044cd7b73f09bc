// What the daemon says a call would cut off, delete or replace, and the question about a refused call.
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { explain } from "../api";
import { type Refusal, refusals } from "../consent";
import { seconds, setting } from "../format";
import type { Consequence } from "../gen/admin/v1/consent_pb";
import type { Loaded } from "../load";
import { Hint, Loading, Notice } from "./notice";

const titles: Record<string, string> = {
  clients: "Cuts off clients:",
  writes: "Loses data:",
  irreversible: "Cannot be undone:",
};

// A text often begins with the name of a host, so it gets no capital letter.
function Item({ of: { kind, text, hint, undoWithin } }: { of: Consequence }) {
  const title = undoWithin ? "After the delay:" : titles[kind];
  return (
    <Notice tone={titles[kind] ? "bad" : "warn"}>
      <strong>{title ?? "Warning:"}</strong> {text}
      <Hint text={hint} />
      {undoWithin && (
        <p>This waits for {setting(seconds(undoWithin))}. Until then, you can cancel it on the Requests page.</p>
      )}
    </Notice>
  );
}

export function Consequences({ of }: { of: Consequence[] }) {
  return (
    <>
      {of.map((consequence, i) => (
        <Item key={i} of={consequence} />
      ))}
    </>
  );
}

/** The answer of useConsequences. Without one, the daemon still refuses what the call has not accepted. */
export function Preview({ of: { value, error } }: { of: Loaded<Consequence[]> }) {
  if (!error) return value ? <Consequences of={value} /> : <Loading what="Checking the consequences…" />;
  const { message, hint } = explain(error);
  return (
    <Notice tone="warn">
      <strong>The consequences could not be checked:</strong> {message}
      <Hint text={hint} />
    </Notice>
  );
}

/** Keeps a form from being submitted until the operator agrees to cut off exactly these clients. */
export function ConfirmClients({ of }: { of: Consequence[] }) {
  const ids = of.filter(({ kind, needsAcceptance }) => kind === "clients" && needsAcceptance).map(({ id }) => id);
  if (!ids.length) return null;
  return (
    <label class="option" key={ids.join()}>
      <input type="checkbox" required /> Disconnect the clients that are using the disks
    </label>
  );
}

/** Asks about the calls that the daemon has refused, one at a time. */
export function Refusals() {
  const [first] = refusals.value;
  return first ? <Question key={first.key} refusal={first} /> : null;
}

function Question({ refusal: { operation, consequences, answer } }: { refusal: Refusal }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog
      ref={dialog}
      role="alertdialog"
      aria-labelledby={id}
      onClose={({ currentTarget }) => answer(currentTarget.returnValue === "accept")}
    >
      <form class="stack" method="dialog">
        <h2 id={id}>Accept these consequences?</h2>
        <p>The site will not {operation} unless you accept the following.</p>
        <Consequences of={consequences} />
        <div class="row end">
          <button type="submit">Back</button>
          <button type="submit" class="danger" value="accept">
            Accept and continue
          </button>
        </div>
      </form>
    </dialog>
  );
}
