// Selects several groups, and offers what can be done to them.
import { useState } from "preact/hooks";
import { count, list, plural } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import { Action } from "../../ui/action";
import { bookmark, check, pause, resume, verify } from "../tasks";
import { running, start } from "./results";

export interface Selection {
  names: ReadonlySet<string>;
  set: (groups: Group[], selected: boolean) => void;
}

export function useSelection(): Selection {
  const [names, setNames] = useState<ReadonlySet<string>>(new Set());
  function set(groups: Group[], selected: boolean) {
    const next = new Set(names);
    for (const { id } of groups) next[selected ? "add" : "delete"](id);
    setNames(next);
  }
  return { names, set };
}

/** found are the groups that match the search. A group stays selected while the search hides it. */
export function Toolbar({ all, found, selection }: { all: Group[]; found: Group[]; selection: Selection }) {
  const chosen = all.filter(({ id }) => selection.names.has(id));
  const shown = found.filter(({ id }) => selection.names.has(id)).length;
  const subject = plural(chosen.length, "group");
  return (
    <div class="row selection">
      <label class="option">
        <input
          type="checkbox"
          checked={shown > 0 && shown === found.length}
          indeterminate={shown > 0 && shown < found.length}
          disabled={!found.length}
          onChange={(event) => selection.set(found, event.currentTarget.checked)}
        />
        {found.length < all.length ? "Select all matches" : "Select all"}
      </label>
      <span class="muted" aria-live="polite">
        {chosen.length > 0 && `${count(chosen.length)} selected`}
        {chosen.length > shown && `, ${count(chosen.length - shown)} hidden by the search`}
      </span>
      {chosen.length > 0 && (
        <>
          {[bookmark, check, verify, pause, resume].map((task) => (
            <Action
              key={task.label}
              label={task.label}
              title={`${task.label}: ${subject}`}
              name={task.risky ? subject : undefined}
              disabled={running.value}
              run={async (fields) => void start(task, chosen, fields)}
            >
              <p>
                <strong>
                  {list(
                    chosen.map(({ id }) => id),
                    20,
                  )}
                </strong>
              </p>
              <task.Form groups={chosen} />
            </Action>
          ))}
          <button type="button" onClick={() => selection.set(all, false)}>
            Clear selection
          </button>
        </>
      )}
    </div>
  );
}
