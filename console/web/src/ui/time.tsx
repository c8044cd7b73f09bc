// Times, by the clock of the site.
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { millis, tick } from "../clock";
import { dateTime, duration, zone } from "../format";

export function Time({ at, exact }: { at?: Timestamp; exact?: boolean }) {
  if (!at) return <>–</>;
  const ms = millis(at);
  return (
    <time dateTime={new Date(ms).toISOString()}>
      {dateTime(ms, exact)} {zone(ms)}
    </time>
  );
}

/** "5 min ago" or "in 30 days", kept up to date. */
export function Ago({ at }: { at?: Timestamp }) {
  if (!at) return <>never</>;
  const ms = millis(at);
  const age = Math.round((tick.value - ms) / 1000);
  const text = Math.abs(age) <= 2 ? "just now" : age > 0 ? `${duration(age)} ago` : `in ${duration(-age)}`;
  return (
    <time dateTime={new Date(ms).toISOString()} title={`${dateTime(ms)} ${zone(ms)}`}>
      {text}
    </time>
  );
}

/** How long something took, or has taken so far. */
export function took(from?: Timestamp, to?: Timestamp): string {
  return from ? duration(((to ? millis(to) : tick.value) - millis(from)) / 1000) : "–";
}
