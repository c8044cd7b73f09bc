// The choice of a recovery point.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { millis, now } from "../../clock";
import { dateTime, zone } from "../../format";
import { every } from "../../live";
import { useLoad } from "../../load";

export function PointPicker({ group, at, onChange }: { group: string; at: string; onChange: (at: string) => void }) {
  const [typing, setTyping] = useState(false);
  const bookmarks = useLoad((o) => api.listBookmarks({ group }, o), [group], [every(5)]).value?.bookmarks ?? [];
  const known = new Map([
    ["latest", "Latest"],
    ["latest-app", "Latest application-consistent"],
    ["latest-clean", "Last clean point (estimate)"],
  ]);
  for (const { name, epoch, lsn, time } of bookmarks)
    known.set(`${epoch}:${lsn}`, `Bookmark ${name}${time ? `, ${dateTime(millis(time))}` : ""}`);
  const other = typing || !known.has(at);

  function choose(value: string) {
    setTyping(!value);
    onChange(value || dateTime(now()));
  }

  return (
    <>
      <label class="field">
        Recovery point
        <select value={other ? "" : at} onChange={(event) => choose(event.currentTarget.value)}>
          {[...known].map(([value, text]) => (
            <option key={value} value={value}>
              {text}
            </option>
          ))}
          <option value="">Another time or position…</option>
        </select>
      </label>
      {other && (
        <label class="field">
          Time ({zone(now())}), bookmark:NAME or EPOCH:LSN
          <input
            required
            value={at}
            spellcheck={false}
            onInput={(event) => {
              setTyping(true);
              onChange(event.currentTarget.value);
            }}
          />
        </label>
      )}
    </>
  );
}
