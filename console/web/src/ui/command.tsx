// Commands that the operator can copy.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Args, commandLine } from "../quote";
import { useFormValue } from "./formvalue";

/** One command, or several of which each runs only if the one before it succeeded. */
export type Commands = Args | Args[];

const several = (of: Commands): of is Args[] => Array.isArray(of[0]);

/** The children stand beside the button that copies. */
export function Command({ of, children }: { of: Commands; children?: ComponentChildren }) {
  const text = (several(of) ? of : [of]).map(commandLine).join(" &&\n");
  const shown = useRef<HTMLPreElement>(null);
  const [note, setNote] = useState("");
  useLayoutEffect(() => setNote(""), [text]);

  async function copy() {
    if (shown.current) getSelection()?.selectAllChildren(shown.current);
    try {
      await navigator.clipboard.writeText(text);
      setNote("Copied.");
    } catch {
      setNote("The browser did not allow copying. The command is selected: copy it yourself.");
    }
  }

  return (
    <>
      <pre ref={shown} class="command">
        {text.split(/(\s+)/).map((part, i) => (i % 2 ? part : <span key={i}>{part}</span>))}
      </pre>
      <div class="row">
        <button type="button" onClick={() => void copy()}>
          Copy command
        </button>
        {children}
        {note}
      </div>
    </>
  );
}

/** A sentence for the reader of a command, or sentences by the arguments that they explain. */
export type Note = string | Record<string, string>;

/** The command that does what a form does. It must not contain a secret: name a file that holds the secret instead. */
export function Equivalent({ of, note }: { of: Commands; note?: Note }) {
  if (!of.length) return null;
  const notes =
    typeof note === "object"
      ? Object.entries(note).flatMap(([arg, text]) => (of.flat().includes(arg) ? text : []))
      : [note];
  return (
    <div class="stack equivalent" role="group" aria-label="Equivalent command">
      <small>The same on the command line of a node. {notes.join(" ")}</small>
      <Command of={of} />
    </div>
  );
}

/** Equivalent for the fields of the form that it is in. It shows nothing while `of` throws. */
export function FormCommand({ of, note }: { of: (fields: FormData) => Commands; note?: Note }) {
  const place = useRef<HTMLSpanElement>(null);
  const commands = useFormValue(place, of) ?? [];
  return (
    <>
      <span ref={place} hidden />
      <Equivalent of={commands} note={note} />
    </>
  );
}
