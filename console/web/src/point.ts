// Recovery points as addresses name them.
import { create } from "@bufbuild/protobuf";
import { useCallback, useMemo } from "preact/hooks";
import { now } from "./clock";
import { type PointSpec, PointSpecSchema } from "./gen/admin/v1/admin_pb";
import { parseTime, rfc3339, toNanos } from "./when";

/** The time that a point is named by, if it is. */
export function timeOf(at: string): number | undefined {
  return (/^\d{4}-\d\d-\d\dT\d/.test(at) && Date.parse(at)) || undefined;
}

/** Reads what pointText returns. It throws if that is not a recovery point. */
export function pointSpec(at: string): PointSpec {
  if (at === "latest" || at === "latest-crash") return create(PointSpecSchema);
  if (at === "latest-app") return create(PointSpecSchema, { at: { case: "latestApp", value: true } });
  if (at === "latest-clean") return create(PointSpecSchema, { latestClean: true });
  if (/^bookmark:./.test(at)) return create(PointSpecSchema, { at: { case: "bookmark", value: at.slice(9) } });
  const [, epoch, lsn] = /^([1-9]\d*):([1-9]\d*)$/.exec(at) ?? [];
  if (epoch && lsn)
    return create(PointSpecSchema, { at: { case: "position", value: { epoch: BigInt(epoch), lsn: BigInt(lsn) } } });
  if (/^lsn:\d+$/.test(at)) return create(PointSpecSchema, { at: { case: "lsn", value: BigInt(at.slice(4)) } });
  const ns = parseTime(at, now())?.last;
  const time = ns && { seconds: ns / 1_000_000_000n, nanos: Number(ns % 1_000_000_000n) };
  if (time) return create(PointSpecSchema, { at: { case: "time", value: time } });
  throw new Error(
    `"${at}" is not a recovery point. Enter a time such as 2026-03-01 14:03:07, or a position such as 1:48211.`,
  );
}

/**
 * What an operator has typed as the site reads it. It accepts what --at accepts, and takes any other
 * word for the name of a bookmark. "14:30" is a position if the group has had that many epochs, and
 * otherwise a time of day. It throws at an impossible time.
 */
export function pointText(typed: string, epochs: bigint, typedAt: number): string {
  const at = typed.trim();
  const [, epoch] = /^([1-9]\d*):[1-9]\d*$/.exec(at) ?? [];
  if (epoch && BigInt(epoch) <= epochs) return at;
  const period = parseTime(at, typedAt);
  if (period) {
    const { first, last } = period;
    const includesNow = first <= toNanos(typedAt) && toNanos(typedAt) <= last;
    const hasSeconds = first < last && last - first < toNanos(1000);
    return includesNow && !hasSeconds ? "latest" : rfc3339(last);
  }
  const otherForm = /^(latest(-app|-crash|-clean)?|\d+)$/.test(at);
  return /^[\w.-]+$/.test(at) && !otherForm ? `bookmark:${at}` : at;
}

/** Returns pointText for a field. "-1h" counts from when it was typed, so that a preview and its action agree. */
export function usePoint(typed: string, epochs = 0n): () => string {
  const typedAt = useMemo(now, [typed]);
  return useCallback(() => pointText(typed, epochs, typedAt), [typed, epochs]);
}
