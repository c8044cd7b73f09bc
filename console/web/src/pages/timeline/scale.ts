// The axis of time. Times are milliseconds since 1970, with fractions.
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { dateTime } from "../../format";

export interface Range {
  from: number;
  to: number;
}

export const second = 1000;
export const minute = 60 * second;
export const hour = 60 * minute;
export const day = 24 * hour;
export const month = 30 * day;
export const year = 365 * day;

export const instant = (time?: Timestamp) => (time ? Number(time.seconds) * 1000 + time.nanos / 1e6 : 0);
export const timestamp = (ms: number) => ({
  seconds: BigInt(Math.floor(ms / 1000)),
  nanos: Math.floor((ms % 1000) * 1e6),
});
export const clamp = (n: number, least: number, most: number) => Math.min(Math.max(n, least), most);
export const length = (range: Range) => range.to - range.from;
export const within = (range: Range, ms: number) => ms >= range.from && ms <= range.to;

/** Where a time lies in the range, from 0 to 100. */
export const percent = (range: Range, ms: number) => clamp((100 * (ms - range.from)) / length(range), 0, 100);

export const shift = (range: Range, ms: number): Range => ({ from: range.from + ms, to: range.to + ms });
export const around = (ms: number, span: number): Range => ({ from: ms - span / 2, to: ms + span / 2 });

/** Multiplies the length by factor; the time anchor stays in its place. */
export function zoom(range: Range, factor: number, anchor: number): Range {
  const span = clamp(length(range) * factor, 1, 30 * year);
  const from = anchor - (span * percent(range, anchor)) / 100;
  return { from, to: from + span };
}

const multiples = (unit: number, ...factors: number[]) => factors.map((factor) => factor * unit);
const steps = [
  ...multiples(1, 1, 2, 5, 10, 20, 50, 100, 200, 500),
  ...multiples(second, 1, 2, 5, 10, 15, 30),
  ...multiples(minute, 1, 2, 5, 10, 15, 30),
  ...multiples(hour, 1, 2, 3, 6, 12),
  ...multiples(day, 1, 2, 7, 14),
  ...multiples(month, 1, 2, 3, 6, 12, 24, 60),
];

/** Round times of the browser's zone, about `most` of them at most. */
export function ticks(range: Range, most: number): { at: number; label: string }[] {
  const step = steps.find((s) => length(range) / s <= most) ?? 120 * month;
  // Counted as on a wall clock, so that summer time moves none of them off the hour.
  const wall = new Date(`${dateTime(range.from, true).replace(" ", "T")}Z`);
  function tick(i: number): number {
    if (step >= month) return new Date(wall.getUTCFullYear(), (i * step) / month).getTime();
    if (step < hour) return (Math.floor(range.from / step) + i) * step;
    return Date.parse(new Date((Math.floor(wall.getTime() / step) + i) * step).toISOString().slice(0, -1));
  }
  const times = new Set(Array.from({ length: most + 14 }, (_, i) => tick(i)));
  return [...times].filter((at) => within(range, at)).map((at) => ({ at, label: label(at, step) }));
}

function label(at: number, step: number): string {
  const text = dateTime(at, true);
  if (step >= month) return text.slice(0, 7);
  if (text.endsWith("00:00:00.000")) return text.slice(0, 10);
  return text.slice(11, step >= minute ? 16 : step >= second ? 19 : 23);
}
