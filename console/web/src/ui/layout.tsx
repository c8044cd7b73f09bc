// The parts that pages are made of.
import type { ComponentChildren } from "preact";
import { useEffect, useId, useState } from "preact/hooks";
import { may } from "../session";

interface Titled {
  title: string;
  actions?: ComponentChildren;
  children?: ComponentChildren;
}

/** The heading of a page, which is the window's title too. */
export function Heading({ title, actions, children }: Titled) {
  useEffect(() => {
    document.title = `${title} · Redoubt`;
  }, [title]);
  return (
    <div class="heading">
      <div>
        <h1>{title}</h1>
        <div class="row muted">{children}</div>
      </div>
      <div class="row">{actions}</div>
    </div>
  );
}

export function Card({ title, actions, children }: Titled) {
  const id = useId();
  return (
    <section class="card" aria-labelledby={id}>
      <div class="heading">
        <h2 id={id}>{title}</h2>
        <div class="row">{actions}</div>
      </div>
      {children}
    </section>
  );
}

/** Names with their values; those without a value are left out. */
export function Facts({ of }: { of: Record<string, ComponentChildren> }) {
  return (
    <dl class="facts">
      {Object.entries(of)
        .filter(([, value]) => value)
        .map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}

interface TableProps<T> {
  rows: readonly T[];
  /** What tells a row from the others, so that an open dialog stays with its row. */
  id: (row: T) => string | number;
  columns: Record<string, (row: T) => ComponentChildren>;
  /** The buttons of a row, in a last column that only operators see. */
  actions?: false | ((row: T) => ComponentChildren);
  empty?: ComponentChildren;
  /** How many rows are shown until the reader asks for all. */
  limit?: number;
}

/** On a narrow screen each row becomes a list of names and values. */
export function Table<T>({ rows, id, columns: facts, actions, empty, limit = Infinity }: TableProps<T>) {
  const [shown, setShown] = useState(limit);
  if (!rows.length) return empty ? <p class="empty">{empty}</p> : null;
  const columns =
    actions && may("operate") ? { ...facts, Actions: (row: T) => <div class="row">{actions(row)}</div> } : facts;
  return (
    <>
      <table class="table">
        <thead>
          <tr>
            {Object.keys(columns).map((name) => (
              <th key={name} scope="col">
                {name}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.slice(0, shown).map((row) => (
            <tr key={id(row)}>
              {Object.entries(columns).map(([name, cell]) => (
                <td key={name} data-label={name}>
                  <div>{cell(row)}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {rows.length > shown && (
        <button type="button" onClick={() => setShown(Infinity)}>
          Show all {rows.length}
        </button>
      )}
    </>
  );
}

export function Progress({ label, done, total }: { label: string; done: number | bigint; total: number | bigint }) {
  return <progress aria-label={label} value={Number(done)} max={Number(total) || 1} />;
}

interface TabsProps {
  label: string;
  links: Record<string, string>;
  current: string;
  /** What is shown after the names of some links. */
  badges?: Record<string, ComponentChildren>;
}

export function Tabs({ label, links, current, badges }: TabsProps) {
  return (
    <nav class="tabs" aria-label={label}>
      {Object.entries(links).map(([name, address]) => (
        <a key={name} href={address} aria-current={name === current ? "page" : undefined}>
          {name} {badges?.[name]}
        </a>
      ))}
    </nav>
  );
}
