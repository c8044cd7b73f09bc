// The guide above every page of `redoubt demo --console`. A real site neither shows it nor has its routes.
import "./tour.css";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { api } from "../../api";
import type { Group } from "../../gen/admin/v1/admin_pb";
import { writer } from "../../group";
import { changed, every, groups } from "../../live";
import { useLoad } from "../../load";
import { go, href, route } from "../../router";
import { Card } from "../../ui/layout";
import { Answer, Badge, Notice } from "../../ui/notice";
import { askDemo, intact, type Task, tasks, type TaskState } from "./tasks";

const notes: Record<string, string> = {
  machines: "These machines are sample data, because the demo has no hypervisor.",
  alerts: "These alerts are real. The channel on-call only writes them to a file in the demo's directory.",
  requests: "Bob, a sample operator, wants to keep less history. His request waits for a week, and you can cancel it.",
  reports: "The report is real, so it covers only the time since the demo started.",
};

export function Tour() {
  const [chosen, setChosen] = useState(sessionStorage.getItem("task") ?? "");
  const [section = ""] = route.value.path;
  const task = tasks.find(({ group }) => group === chosen);
  const group = groups.value?.get(chosen);
  function choose(name: string) {
    sessionStorage.setItem("task", name);
    setChosen(name);
    go(href(name ? ["groups", name] : []));
  }
  return (
    <div class="tour stack screen-only">
      {task && group ? (
        <Guide task={task} group={group} leave={() => choose("")} />
      ) : (
        !section && (
          <Card title="Three things to try">
            <p>
              Two hosts and three nodes are running on this computer. The files and people are samples; the failures and
              recoveries are real.
            </p>
            <div class="tour-tasks">
              {tasks.map((one) => {
                const its = groups.value?.get(one.group);
                return its && <Offer key={one.group} task={one} group={its} choose={() => choose(one.group)} />;
              })}
            </div>
          </Card>
        )
      )}
      {section && (notes[section] || !group) && (
        <Notice tone="info">
          <strong>Demo.</strong> {notes[section] ?? "The files and people are samples."}{" "}
          {!group && <a href="#/">Three things to try</a>}
        </Notice>
      )}
    </div>
  );
}

interface Props {
  task: Task;
  group: Group;
}

function useProgress({ task, group }: Props) {
  const { id } = group;
  const unreadable = useRef(false);
  const state = useLoad(
    async (o) => (await (await askDemo(id, o)).json()) as TaskState,
    [id],
    [group.epoch, group.state, group.job?.id, unreadable.current && every(2)],
  );
  unreadable.current = !!(state.error || state.value?.problem);
  const found = useLoad(
    (o) => api.listSuspicions({ group: id }, o),
    [id],
    [changed.policies.value, changed.jobs.value],
  );
  const steps = state.value ? task.steps(state.value, group, found.value?.suspicions.at(-1)) : [];
  const current = state.value?.before ? steps.findLastIndex(({ done }) => done) + 1 : 0;
  return { state, steps, current };
}

function Offer(props: Props & { choose: () => void }) {
  const { steps, current } = useProgress(props);
  return (
    <button type="button" onClick={props.choose}>
      <strong>{props.task.title}</strong>
      <span>{props.task.summary}</span>
      {current > 0 && (steps[current] ? <Badge tone="warn">In progress</Badge> : <Badge tone="good">Done</Badge>)}
    </button>
  );
}

function Guide({ task, group, leave }: Props & { leave: () => void }) {
  const { state, steps, current } = useProgress({ task, group });
  const step = steps[current];
  useLayoutEffect(() => void scrollTo(0, 0), [current]); // The last action may have been far down the page.
  return (
    <Card
      title={task.title}
      actions={
        <button type="button" onClick={leave}>
          All tasks
        </button>
      }
    >
      <Answer of={state}>
        {(value) => (
          <div class="tour-guide">
            <ol class="steps">
              {steps.map(({ title }, i) => (
                <li
                  key={title}
                  class={i < current ? "good" : i > current ? "plain" : "info"}
                  aria-current={i === current ? "step" : undefined}
                >
                  {title}
                </li>
              ))}
            </ol>
            <div class="stack">
              <div role="status">
                <h3>{step ? `Step ${current + 1} of ${steps.length}: ${step.title}` : "Done"}</h3>
                <p>{step?.text ?? task.result}</p>
              </div>
              <div class="row">
                {step ? (
                  step.control
                ) : (
                  <button type="button" class="primary" onClick={leave}>
                    Choose another task
                  </button>
                )}
              </div>
            </div>
            <Sample state={value} on={writer(group)} />
          </div>
        )}
      </Answer>
    </Card>
  );
}

/** The beginning of the task's file, as an application would read it now. */
function Sample({ state, on }: { state: TaskState; on: string }) {
  const { file, content, problem, files, identical } = state;
  const text = content
    .split("\n", 4)
    .join("\n")
    .slice(0, 140)
    .replace(/[^\n -~]/g, "·");
  return (
    <figure>
      <figcaption class="muted">
        /{file} on {on}, now
      </figcaption>
      <pre title={problem}>{problem ? "The disk does not respond." : text || "No such file."}</pre>
      {files > 0 && !problem && (
        <Badge tone={intact(state) ? "good" : "bad"}>
          {intact(state)
            ? `${files > 1 ? `${files} files identical` : "Identical"}, byte for byte`
            : `${files - identical} of ${files} files lost or changed`}
        </Badge>
      )}
    </figure>
  );
}
