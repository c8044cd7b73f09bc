// Recovery points as addresses name them.
import { create } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { now } from "./clock";
import { dateTime } from "./format";
import { type PointSpec, PointSpecSchema } from "./gen/admin/v1/admin_pb";

const zoned = /(Z|[+-]\d\d:\d\d)$/;

/** The time that a point is named by, if it is; without a zone, in that of the browser. */
export function timeOf(at: string): number | undefined {
  const iso = at.replace(" ", "T");
  const ms = /^\d{4}-\d\d-\d\dT\d/.test(iso) ? Date.parse(iso) : NaN;
  if (!(ms > 0)) return undefined;
  // Date.parse takes 30 February, and the hour that summer time skips, for a later time.
  const read = zoned.test(iso) ? new Date(iso.replace(zoned, "Z")).toISOString() : dateTime(ms).replace(" ", "T");
  return read.startsWith(iso.slice(0, 13)) ? ms : undefined;
}

/** Reads latest, latest-app, latest-clean, EPOCH:LSN, bookmark:NAME or an ISO 8601 time. It throws at anything else. */
export function pointSpec(at: string): PointSpec {
  if (at === "latest") return create(PointSpecSchema);
  if (at === "latest-app") return create(PointSpecSchema, { at: { case: "latestApp", value: true } });
  // An older node ignores latestClean, and would open the latest point. It refuses this bookmark.
  if (at === "latest-clean")
    return create(PointSpecSchema, {
      latestClean: true,
      at: { case: "bookmark", value: "latest-clean (unknown to older nodes)" },
    });
  if (/^bookmark:./.test(at)) return create(PointSpecSchema, { at: { case: "bookmark", value: at.slice(9) } });
  const [, epoch, lsn] = /^([1-9]\d*):([1-9]\d*)$/.exec(at) ?? [];
  if (epoch && lsn)
    return create(PointSpecSchema, { at: { case: "position", value: { epoch: BigInt(epoch), lsn: BigInt(lsn) } } });
  const ms = timeOf(at);
  if (ms) return create(PointSpecSchema, { at: { case: "time", value: timestampFromMs(ms) } });
  throw new Error(
    `"${at}" is not a recovery point. Enter a time such as 2026-03-01 14:03:07, or a position such as 1:48211.`,
  );
}

/** The last time at which the browser's clock showed "06:10" or "06:10:30", by the time of the site. */
function lastTimeOfDay(at: string): number | undefined {
  if (!/^\d\d?:\d\d(:\d\d(\.\d+)?)?$/.test(at)) return undefined;
  const day = new Date(now());
  const on = () => timeOf(`${dateTime(day.getTime()).slice(0, 10)} ${at.replace(/^\d:/, "0$&")}`);
  const today = on();
  if (today && today <= now()) return today;
  day.setDate(day.getDate() - 1);
  return on();
}

/**
 * What an operator has typed as the site reads it. A time without a zone is in that of the browser,
 * and a word is the name of a bookmark. "14:30" is a position if the group has had that many
 * epochs, and otherwise a time of day.
 */
export function pointText(typed: string, epochs = 0n): string {
  const at = typed.trim();
  const [, epoch] = /^([1-9]\d*):[1-9]\d*$/.exec(at) ?? [];
  if (epoch && BigInt(epoch) <= epochs) return at;
  const ms = lastTimeOfDay(at) ?? (!zoned.test(at) && timeOf(at));
  if (ms) return new Date(ms).toISOString();
  const otherForm = /^(latest(-app|-crash|-clean)?|\d+)$/.test(at);
  return /^[\w.-]+$/.test(at) && !otherForm ? `bookmark:${at}` : at;
}
