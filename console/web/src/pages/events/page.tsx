// The site's event log, which is also its audit trail.
import "./events.css";
import { useMemo, useState } from "preact/hooks";
import { sentence } from "../../format";
import { every, groups } from "../../live";
import { useAction, useLoad } from "../../load";
import { href, replace, route } from "../../router";
import { Field, Select, TimeField } from "../../ui/field";
import { Card, Facts, Heading } from "../../ui/layout";
import { Answer, Hint, Notice, Problem } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { State } from "../../ui/state";
import { Time } from "../../ui/time";
import { Integrity } from "./integrity";
import { type Entry, type Filter, type Found, pageSize, saveCSV, search } from "./search";

const anyOf = (values: string[]) => ({ "": "Any", ...Object.fromEntries(values.map((v) => [v, sentence(v)])) });
const kinds = anyOf([
  "health",
  "action",
  "job",
  "production",
  "plan",
  "check",
  "verification",
  "lock",
  "policy",
  "detection",
  "quorum",
  "request",
  "alert",
  "archive",
  "vcenter",
  "log",
]);
const outcomes = anyOf(["ok", "failed", "denied", "cancelled", "started"]);

export function Events() {
  const { query } = route.value;
  const filter: Filter = Object.fromEntries(query);
  const saving = useAction();
  const download = (
    <button
      type="button"
      aria-busy={saving.busy}
      disabled={saving.busy}
      onClick={() => void saving.run(() => saveCSV(filter))}
    >
      Download CSV
    </button>
  );
  return (
    <>
      <Heading title="Events" actions={download}>
        What has happened at this site, and who did it
      </Heading>
      <Problem error={saving.error} />
      <Card title="Filter" actions={query.toString() && <a href="#/events">Clear the filter</a>}>
        <Filters filter={filter} />
      </Card>
      <Log key={query.toString()} filter={filter} />
      <Integrity />
    </>
  );
}

function Filters({ filter }: { filter: Filter }) {
  function set(key: keyof Filter, value: string) {
    replace(href(["events"], Object.fromEntries(Object.entries({ ...filter, [key]: value }).filter(([, v]) => v))));
  }
  const bound = (key: keyof Filter) => ({ value: filter[key] ?? "", onChange: (v: string) => set(key, v) });
  const words = (key: keyof Filter) => ({
    value: filter[key] ?? "",
    onChange: (event: { currentTarget: HTMLInputElement }) => set(key, event.currentTarget.value.trim()),
  });
  return (
    <div class="filters log-filters">
      <Select label="Kind" options={kinds} name="kind" {...bound("kind")} />
      <Select label="Outcome" options={outcomes} name="outcome" {...bound("outcome")} />
      <Field label="Object" type="search" placeholder="Group, host or node" {...words("object")} />
      <Field label="Person" type="search" placeholder="Name" {...words("person")} />
      <TimeField label="From" {...bound("since")} />
      <TimeField label="Until" end {...bound("until")} />
    </div>
  );
}

function Log({ filter }: { filter: Filter }) {
  const [cursors, setCursors] = useState<bigint[]>([]); // where each page after the first begins
  const [follow, setFollow] = useState(true);
  const before = cursors.at(-1) ?? 0n;
  const known = useMemo<{ found?: Found }>(() => ({}), [before]);
  const following = follow && !before;
  const answer = useLoad(
    async ({ signal }) => {
      if (following || !known.found) known.found = await search(filter, before, signal, known.found);
      return known.found;
    },
    [known],
    [following && every(1)],
  );
  const events = answer.value?.events.slice(0, pageSize) ?? [];
  const oldest = (answer.value?.events.length ?? 0) > pageSize ? events.at(-1) : undefined;
  const controls = (
    <>
      <label class="option">
        <input type="checkbox" checked={following} disabled={!!before} onChange={() => setFollow(!follow)} />
        Follow
      </label>
      <button type="button" aria-disabled={!before} onClick={() => setCursors(cursors.slice(0, -1))}>
        Newer
      </button>
      <button type="button" aria-disabled={!oldest} onClick={() => oldest && setCursors([...cursors, oldest.seq])}>
        Older
      </button>
    </>
  );
  return (
    <Card title="Log" actions={controls}>
      <Answer of={answer}>
        {({ warnings, noLeader }) => (
          <>
            {noLeader && (
              <Notice tone="warn">The nodes have no elected leader, so recent events may be missing.</Notice>
            )}
            <Warnings of={warnings} />
            {events.length ? (
              <ol class="log">
                {events.map((event) => (
                  <Line key={String(event.seq)} event={event} />
                ))}
              </ol>
            ) : (
              <p class="empty">
                {Object.keys(filter).length ? "No event matches the filter." : "Nothing has happened yet."}
              </p>
            )}
          </>
        )}
      </Answer>
    </Card>
  );
}

/** An object of the log, such as "group/db", with a link if it has a page. */
function Subject({ of }: { of: string }) {
  const name = of.replace(/^group\//, "");
  return name !== of && groups.value?.has(name) ? <a href={href(["groups", name])}>{of}</a> : <>{of}</>;
}

function Line({ event }: { event: Entry }) {
  const [open, setOpen] = useState(false);
  const { seq, time, kind, action, object, person, outcome, hint, oldValue, newValue, node, codes, hash } = event;
  const state = kind === "health" ? newValue : outcome;
  return (
    <li>
      <Time at={time} />
      <details onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
        <summary>{event.sentence}</summary>
        {open && (
          <div class="stack">
            <Hint text={hint} />
            <Facts
              of={{
                Event: `${seq} (${kind}, ${action})`,
                Object: <Subject of={object} />,
                Identity: person,
                "Old value": oldValue && <code class="verbatim">{oldValue}</code>,
                "New value": newValue && <code class="verbatim">{newValue}</code>,
                Codes: codes.join(", "),
                "Recorded by": node,
                Hash: <code>{hash}</code>,
              }}
            />
          </div>
        )}
      </details>
      {!["", "ok", "started"].includes(state) && <State of={state} />}
    </li>
  );
}
