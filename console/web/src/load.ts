// Questions to the site and actions on it, as state of a component.
import { Code, ConnectError } from "@connectrpc/connect";
import { signal } from "@preact/signals";
import { useEffect, useMemo, useState } from "preact/hooks";
import { awaitedRequest } from "./held";

const generation = signal(0);

/** Has every question on the page asked again: after an action, and when the connection is back. */
export function reload(): void {
  generation.value++;
}

export interface Loaded<T> {
  value?: T;
  error?: unknown;
}

/**
 * Asks, and asks again when one of `subject` or `changes` is another value. An answer about another
 * subject is never returned; through changes the last answer stays until the next is there.
 * One request is under way at a time, so a slow node is not flooded and still gets to answer.
 */
export function useLoad<T>(
  ask: (options: { signal: AbortSignal }) => Promise<T>,
  subject: unknown[],
  changes: unknown[] = [],
): Loaded<T> {
  const question = useMemo(
    () => ({ answer: signal<Loaded<T>>({}), abort: new AbortController(), busy: false, stale: false, ask }),
    subject,
  );
  question.ask = ask;

  async function refresh() {
    const { answer, abort } = question;
    question.stale = true;
    if (question.busy) return;
    question.busy = true;
    while (question.stale && !abort.signal.aborted) {
      question.stale = false;
      try {
        answer.value = { value: await question.ask({ signal: abort.signal }) };
      } catch (error) {
        answer.value = { error };
        if (ConnectError.from(error).code === Code.Unavailable) {
          question.stale = true; // as during an election: it passes
          await new Promise((resolve) => setTimeout(resolve, 1000));
        }
      }
    }
    question.busy = false;
  }

  useEffect(() => () => question.abort.abort(), [question]);
  useEffect(() => void refresh(), [question, generation.value, ...changes]);
  return question.answer.value;
}

/** How long an answer may take before the page says that it is still waiting. */
const slowAfterMs = 4000;

/** Whether the calling component has been on the page, with this subject, for longer than an answer should take. */
export function useSlow(subject?: string): boolean {
  const [slow, setSlow] = useState(false);
  useEffect(() => {
    setSlow(false);
    const timer = setTimeout(() => setSlow(true), slowAfterMs);
    return () => clearTimeout(timer);
  }, [subject]);
  return slow;
}

/** Runs an action, and keeps whether it is under way and why it failed. Waiting for approval is no failure. */
export function useAction() {
  const [state, setState] = useState<{ busy?: boolean; error?: unknown }>({});
  async function run(action: () => Promise<unknown>): Promise<boolean> {
    setState({ busy: true });
    try {
      await action();
      setState({});
      return true;
    } catch (error) {
      const waits = !!awaitedRequest(error);
      setState(waits ? {} : { error });
      return waits;
    } finally {
      reload();
    }
  }
  return { ...state, run };
}

/** The text, once the typing has paused. */
export function useSettled(text: string): string {
  const [settled, setSettled] = useState(text);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(text), 300);
    return () => clearTimeout(timer);
  }, [text]);
  return settled;
}
