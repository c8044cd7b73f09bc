// Runs a task on several groups, and shows the result for each. Both continue while another page is open.
import { computed, effect, signal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { explain } from "../../api";
import { count, plural, sentence } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import { href } from "../../router";
import { session } from "../../session";
import { WorkState } from "../../states";
import { Card, Progress, Table } from "../../ui/layout";
import { Hint } from "../../ui/notice";
import { State } from "../../ui/state";
import type { Task } from "../tasks";

/** Over HTTP/1.1 a browser has six connections, and the pages need some of them. */
const atOnce = 3;

interface Result {
  group: string;
  state: string;
  text?: string;
  hint?: string;
}

const batch = signal<{ label: string; results: Result[]; stop: AbortController }>();

const unfinished = ({ state }: Result) => state === WorkState.pending || state === WorkState.running;
export const running = computed(() => batch.value?.results.some(unfinished) ?? false);

// What one person has started must not continue in the session of the next.
const person = computed(() => session.value?.person?.name);
effect(() => {
  if (!person.value) return;
  return () => {
    batch.peek()?.stop.abort();
    batch.value = undefined;
  };
});

addEventListener("beforeunload", (event) => running.value && event.preventDefault());

/** A group that fails does not keep the task from the others. */
export async function start(task: Task, groups: Group[], fields: FormData): Promise<void> {
  const stop = new AbortController();
  batch.value = { label: task.label, results: groups.map(({ id }) => ({ group: id, state: WorkState.pending })), stop };
  const queue = groups.entries();

  function report(i: number, result: Result) {
    if (batch.value?.stop === stop) batch.value = { ...batch.value, results: batch.value.results.with(i, result) };
  }

  async function attempt(group: Group): Promise<Omit<Result, "group">> {
    if (stop.signal.aborted) return { state: WorkState.skipped };
    try {
      const { text, failed } = await task.run(group, fields);
      return { state: failed ? WorkState.failed : WorkState.done, text };
    } catch (error) {
      const { message, hint } = explain(error);
      return { state: WorkState.failed, text: sentence(message), hint };
    }
  }

  async function work() {
    for (const [i, group] of queue) {
      report(i, { group: group.id, state: WorkState.running });
      report(i, { group: group.id, ...(await attempt(group)) });
    }
  }

  await Promise.all(Array.from({ length: atOnce }, work));
}

export function Results() {
  const card = useRef<HTMLDivElement>(null);
  const { label, results, stop } = batch.value ?? {};
  useEffect(() => card.current?.scrollIntoView({ block: "nearest" }), [stop]);
  if (!results) return null;
  const having = (state: string) => results.filter((result) => result.state === state);
  const summary = [WorkState.done, WorkState.failed, WorkState.skipped]
    .filter((state) => state === WorkState.done || having(state).length)
    .map((state) => `${count(having(state).length)} ${state}`);
  const control = (
    <button type="button" onClick={() => (running.value ? stop?.abort() : (batch.value = undefined))}>
      {running.value ? "Skip the rest" : "Dismiss"}
    </button>
  );
  return (
    <Card title="Results" actions={control}>
      <div ref={card}>
        <p aria-live="polite">
          {label}, {plural(results.length, "group")}: {summary.join(", ")}
        </p>
        {running.value && (
          <Progress
            label="Groups finished"
            done={results.filter((r) => !unfinished(r)).length}
            total={results.length}
          />
        )}
      </div>
      <Table
        rows={[...having(WorkState.failed), ...results.filter(({ state }) => state !== WorkState.failed)]}
        limit={10}
        id={({ group }) => group}
        columns={{
          Group: ({ group }) => <a href={href(["groups", group])}>{group}</a>,
          Result: ({ state }) => <State of={state} />,
          Details: ({ text, hint = "" }) =>
            text && (
              <>
                {text}
                <Hint text={hint} />
              </>
            ),
        }}
      />
    </Card>
  );
}
