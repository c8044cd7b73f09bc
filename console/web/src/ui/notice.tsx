// What the console says about how things are.
import type { ComponentChildren } from "preact";
import { explain } from "../api";
import { sentence } from "../format";
import type { Loaded } from "../load";

export type Tone = "good" | "warn" | "bad" | "info" | "plain";

export function Badge({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function Notice({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return <div class={`notice ${tone}`}>{children}</div>;
}

/** A text of the site, in which `this` is a command. */
export function Hint({ text }: { text: string }) {
  return text ? (
    <p class="hint">{text.split("`").map((part, i) => (i % 2 ? <code key={i}>{part}</code> : part))}</p>
  ) : null;
}

/** An error with its way on; nothing without an error. */
export function Problem({ error }: { error: unknown }) {
  if (!error) return null;
  const { message, hint } = explain(error);
  return (
    <div class="notice bad" role="alert">
      <strong>{sentence(message)}</strong>
      <Hint text={hint} />
    </div>
  );
}

export function Empty({ children }: { children: ComponentChildren }) {
  return <p class="empty">{children}</p>;
}

/** The answer to a question of useLoad, its refusal, or that it is awaited. */
export function Answer<T>({ of, children }: { of: Loaded<T>; children: (value: T) => ComponentChildren }) {
  if (of.error) return <Problem error={of.error} />;
  return of.value === undefined ? <Empty>Loading…</Empty> : <>{children(of.value)}</>;
}
