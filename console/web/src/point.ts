// Recovery points as addresses name them.
import { create } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { dateTime } from "./format";
import { type PointSpec, PointSpecSchema } from "./gen/admin/v1/admin_pb";

/** Reads latest, latest-app, EPOCH:LSN, bookmark:NAME or an ISO 8601 time. It throws at anything else. */
export function pointSpec(at: string): PointSpec {
  if (at === "latest") return create(PointSpecSchema);
  if (at === "latest-app") return create(PointSpecSchema, { at: { case: "latestApp", value: true } });
  if (/^bookmark:./.test(at)) return create(PointSpecSchema, { at: { case: "bookmark", value: at.slice(9) } });
  const [, epoch, lsn] = /^([1-9]\d*):([1-9]\d*)$/.exec(at) ?? [];
  if (epoch && lsn)
    return create(PointSpecSchema, { at: { case: "position", value: { epoch: BigInt(epoch), lsn: BigInt(lsn) } } });
  const ms = /^\d{4}-\d\d-\d\d[T ]\d/.test(at) ? Date.parse(at.replace(" ", "T")) : NaN;
  if (ms > 0) return create(PointSpecSchema, { at: { case: "time", value: timestampFromMs(ms) } });
  throw new Error(
    `"${at}" names no recovery point. Write a time such as 2026-03-01 14:03:07, or a position such as 1:48211.`,
  );
}

/** What an operator has typed as the site reads it: a time without a zone is in that of the browser. */
export function pointText(typed: string): string {
  const at = typed.trim();
  const ms = /^\d{4}-\d\d-\d\d[T ][\d:.]+$/.test(at) ? Date.parse(at.replace(" ", "T")) : NaN;
  const exists = ms > 0 && dateTime(ms).startsWith(at.slice(0, 13).replace("T", " ")); // Date.parse takes 30 February
  return exists ? new Date(ms).toISOString() : at;
}
