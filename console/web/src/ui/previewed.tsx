// An action whose dialog first asks the site what the action would do.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Call } from "../call";
import { Action, keepOpen, type Props as ActionProps } from "./action";

interface Props<Effects> extends Omit<ActionProps, "call" | "run" | "name" | "onClose"> {
  /** A dry run. It is made on request and not during typing, because the site records each one that fails. */
  preview: (fields: FormData) => Promise<Effects>;
  show: (effects: Effects) => ComponentChildren;
  /** What the operator has to type, if these effects need that. */
  name?: (effects: Effects) => string | undefined;
  /** The call that follows the preview. */
  call: (fields: FormData, effects: Effects) => Call;
}

export function Previewed<Effects>({ preview, show, name, call, children, ...props }: Props<Effects>) {
  const [seen, setSeen] = useState<{ effects: Effects }>();
  const edits = useRef(0);
  const result = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => result.current?.focus(), [seen]);

  function discard() {
    edits.current++;
    setSeen(undefined);
  }

  async function next(fields: FormData) {
    const before = edits.current;
    const effects = await preview(fields);
    if (before === edits.current) setSeen({ effects });
    return keepOpen;
  }

  return (
    <Action
      {...props}
      submit={seen ? props.submit : "Preview"}
      name={seen && name?.(seen.effects)}
      call={seen && ((fields) => call(fields, seen.effects))}
      run={next}
      onClose={discard}
    >
      <div class="stack" onInput={discard}>
        {children}
      </div>
      {seen && (
        <div class="stack preview" ref={result} tabIndex={-1}>
          {show(seen.effects)}
        </div>
      )}
    </Action>
  );
}
