// Reads times as people type them, in the browser's time zone. It follows the Go package
// internal/base/when, and both are tested with that package's testdata/cases.json.

/** The instants that a text means, in nanoseconds since 1970. A day, or a time with seconds, covers all of it. */
export interface Period {
  first: bigint;
  last: bigint;
}

const [second, minute, hour, day] = [1000, 60_000, 3_600_000, 86_400_000];

export const toNanos = (ms: number) => BigInt(Math.floor(ms)) * 1_000_000n;
export const toMillis = (ns: bigint) => Number(ns / 1_000_000n);
const period = (first: bigint, length = 1n): Period => ({ first, last: first + length - 1n });

export function rfc3339(ns: bigint): string {
  const rest = ns % 1_000_000n;
  return new Date(toMillis(ns)).toISOString().replace("Z", rest > 0n ? `${String(rest).padStart(6, "0")}Z` : "Z");
}

const tooFar = "the time is too far in the past or the future";

/**
 * Returns undefined if the text does not look like a time, and throws if it names an impossible one.
 * A weekday, a time without a day and a duration without a sign are in the past, unless future is set.
 */
export function parseTime(typed: string, now: number, future = false): Period | undefined {
  const text = typed.trim().replace(/\s+/g, " ");
  try {
    const found = anyForm(text, now, future ? 1 : -1);
    if (found && (toMillis(found.first) < Date.UTC(1700) || toMillis(found.last) >= Date.UTC(2251)))
      throw new Error(tooFar);
    return found;
  } catch (cause) {
    throw new Error(`Cannot use "${text}": ${(cause as Error).message}.`, { cause });
  }
}

function anyForm(text: string, now: number, direction: number): Period | undefined {
  if (/^(just )?now$/i.test(text)) return period(toNanos(now));
  if (/^unix:[+-]?\d+$/i.test(text)) return period(BigInt(text.slice(5)));
  if (relativeForm.test(text.toLowerCase())) return relative(text, now, direction);
  const expanded = text.replace(/^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/, "$1-$2-$3 $4:$5:$6Z");
  const found = calendar(expanded.toLowerCase(), now, direction);
  const isRFC3339 = /^\d{4}-\d\d-\d\dT\d\d?:\d\d:[\d.]+(Z|[+-]\d\d:\d\d)$/.test(text);
  return found && isRFC3339 ? period(found.first) : found;
}

const countPattern = String.raw`\d{1,3}(?:,\d{3})+|\d+(?:\.\d+)?|an? `;
const unitPattern = "[nuµm]?s|secs?|seconds?|m|mins?|minutes?|h|hrs?|hours?|d|days?|w|weeks?|months?|y|years?";
const relativeForm = new RegExp(`^(-|\\+|in )?((?: ?(?:${countPattern}) ?(?:${unitPattern}))+)( ago)?$`);
const term = new RegExp(`(${countPattern}) ?([a-zµ]+)`, "g");

/** The units of fixed length in milliseconds, by their first letters. */
const units = Object.entries({ n: 1e-6, u: 1e-3, µ: 1e-3, ms: 1, s: second, m: minute, h: hour, d: day, w: 7 * day });

function relative(text: string, now: number, direction: number): Period | undefined {
  if (/\d ?M($|[^A-Za-z])/.test(text)) throw new Error("M could mean minutes or months, so write min or months");
  const [, sign, terms = "", ago] = relativeForm.exec(text.toLowerCase()) ?? [];
  if (sign && ago) return undefined;
  if (sign || ago) direction = ago || sign === "-" ? -1 : 1;
  let [ms, months] = [0, 0];
  for (const [, count = "", unit = ""] of terms.matchAll(term)) {
    const n = count.startsWith("a") ? 1 : Number(count.replaceAll(",", ""));
    if (!/^(month|y)/.test(unit)) ms += n * units.find(([start]) => unit.startsWith(start))![1];
    else if (count.includes(".")) return undefined;
    else months += unit.startsWith("y") ? 12 * n : n;
  }
  if (months > 200 * 12 || ms > 200 * 365 * day) throw new Error(tooFar);
  const date = new Date(now);
  if (months) date.setMonth(date.getMonth() + direction * months);
  if (date.getDate() !== new Date(now).getDate()) date.setDate(0); // The month is too short, so use its last day.
  return period(toNanos(date.getTime()) + BigInt(direction * Math.round(ms * 1e6)));
}

const calendarForm = new RegExp(
  String.raw`^(?<day>\d{4}-\d\d?-\d\d?|today|yesterday|tomorrow|(?:last |next )?(?:(?:mon|tues|wednes|thurs|fri|satur|sun)day|mon|tue|wed|thu|fri|sat|sun))?` +
    String.raw`(?:(?:^|t|,? (?:at )?)(?<hour>\d\d?)(?::(?<minute>\d\d)(?::(?<second>\d\d)(?:\.(?<fraction>\d{1,9}))?)?)?(?: ?(?<half>[ap]m))?)?` +
    String.raw`(?: ?(?:(?:utc|gmt)?(?<sign>[+-])(?<zoneHour>\d\d?)(?::?(?<zoneMinute>\d\d))?(?: [a-z]{3,5})?|(?<zone>z|[a-z]{3,5})))?$`,
);
type Parts = Partial<Record<string, string>>;

/** Gives the offset from UTC at an instant. An instant plus its offset is called a wall clock below. */
type Zone = (ms: number) => number;
const localZone: Zone = (ms) => -new Date(ms).getTimezoneOffset() * minute;

/** The abbreviations that the console prints, by their hours east of UTC. */
const abbreviations = [["z", "utc", "gmt", "wet"], ["west", "bst", "cet"], ["cest", "eet"], ["eest"], ["gst"]];

function zoneOf({ sign, zoneHour = "0", zoneMinute = "0", zone = "" }: Parts): Zone {
  if (+zoneHour > 23 || +zoneMinute > 59) throw new Error("there is no such offset from UTC");
  if (sign) return () => (sign === "-" ? -1 : 1) * (+zoneHour * hour + +zoneMinute * minute);
  const hours = abbreviations.findIndex((names) => names.includes(zone));
  return hours < 0 ? localZone : () => hours * hour;
}

/** A browser knows the abbreviation of a zone only in the languages of its region. */
const hasAbbreviation = (ms: number, name: string) =>
  [undefined, "en-US", "en-CA", "en-AU", "en-IN", "en-ZA", "ja"].some((locale) =>
    new Date(ms).toLocaleTimeString(locale, { timeZoneName: "short" }).split(/\s/).includes(name),
  );

/** The instants of a wall clock, earliest first. When daylight saving time begins or ends, there are none or two. */
const instants = (wall: number, zone: Zone) =>
  [...new Set([-day, 0, day].map((near) => wall - zone(wall + near)))].filter((ms) => ms + zone(ms) === wall);

function clockOf({ hour: h = "0", minute: m = "0", second: s = "0", half }: Parts): number {
  const badHour = half ? +h === 0 || +h > 12 : +h > 23;
  if (badHour || +m > 59 || +s > 59) throw new Error("there is no such time of day");
  return (half ? (+h % 12) + (half === "pm" ? 12 : 0) : +h) * hour + +m * minute + +s * second;
}

/** The wall clock at the start of a named day. */
function midnightOf(name: string, today: number, direction: number): number {
  const near = ["yesterday", "today", "tomorrow"].indexOf(name);
  if (near >= 0) return today + (near - 1) * day;
  if (/^\d/.test(name)) {
    const date = name.replace(/\b\d\b/g, "0$&");
    if (!new Date(date).toJSON()?.startsWith(date)) throw new Error("there is no such date");
    return Date.parse(date);
  }
  const step = day * (name.startsWith("last") ? -1 : name.startsWith("next") ? 1 : direction);
  let wall = today + step;
  while (!name.includes(new Date(wall).toUTCString().slice(0, 3).toLowerCase())) wall += step;
  return wall;
}

function calendar(text: string, now: number, direction: number): Period | undefined {
  const parts: Parts = calendarForm.exec(text)?.groups ?? {};
  const hasClock = parts.minute || parts.half;
  const isWholeDay = parts.day && !parts.hour && !parts.sign;
  if (!hasClock && !isWholeDay) return undefined;
  const [clock, zone] = [clockOf(parts), zoneOf(parts)];
  const abbreviation = zone === localZone && parts.zone?.toUpperCase();
  const earliest = (wall: number) => instants(wall, zone)[0] ?? wall - zone(wall - day);
  let wall = midnightOf(parts.day ?? "today", Math.floor((now + zone(now)) / day) * day, direction) + clock;
  if (isWholeDay)
    return abbreviation ? undefined : { first: toNanos(earliest(wall)), last: toNanos(earliest(wall + day)) - 1n };

  // The minute allows for a time that was just printed by a computer whose clock is ahead.
  if (!parts.day && (direction < 0 ? earliest(wall) > now + minute : earliest(wall) < now)) wall += direction * day;
  const all = instants(wall, zone);
  if (!all.length) throw new Error("this local time does not exist, because the clocks were put forward");
  const [ms, other] = all.filter((at) => !abbreviation || hasAbbreviation(at, abbreviation));
  const hint = "Write the offset from UTC, as in 2026-12-26 06:40 -05:00";
  if (ms === undefined) throw new Error(`${abbreviation} is not the local time zone at that time. ${hint}`);
  if (other) throw new Error(`this local time occurs twice, because the clocks were put back. ${hint}`);
  const { fraction = "" } = parts;
  return period(toNanos(ms) + BigInt(fraction.padEnd(9, "0")), parts.second ? 10n ** BigInt(9 - fraction.length) : 1n);
}
