// What the console says about how things are.
import type { ComponentChildren } from "preact";
import { explain } from "../api";
import { sentence } from "../format";
import { noMajority } from "../live";
import { type Loaded, useSlow } from "../load";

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

/** Stands in for an answer, and says why if that takes long. */
export function Loading({ what = "Loading…" }: { what?: string }) {
  if (!useSlow()) return <Empty>{what}</Empty>;
  return (
    <Notice tone="warn">
      {noMajority.value
        ? "This cannot be shown while the secondary site has no quorum. It appears when enough nodes are back."
        : "The node has not responded yet. The console keeps waiting."}
    </Notice>
  );
}

/** The answer to a question of useLoad, its refusal, or that it is awaited. */
export function Answer<T>({ of, children }: { of: Loaded<T>; children: (value: T) => ComponentChildren }) {
  if (of.error) return <Problem error={of.error} />;
  return of.value === undefined ? <Loading /> : <>{children(of.value)}</>;
}
