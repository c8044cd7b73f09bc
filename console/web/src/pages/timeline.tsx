// All of a group's past, from years down to single writes.
import { Code, ConnectError } from "@connectrpc/connect";
import { useLayoutEffect, useState } from "preact/hooks";
import { api } from "../api";
import { now } from "../clock";
import { dateTime, duration, plural, zone } from "../format";
import type { GetTimelineResponse, TimelineEvent } from "../gen/admin/v1/timeline_pb";
import type { GroupProps } from "../group";
import { every } from "../live";
import { useLoad } from "../load";
import { timeOf } from "../point";
import { href, replace } from "../router";
import { Card } from "../ui/layout";
import { Answer, Empty, Hint, Notice } from "../ui/notice";
import { Time } from "../ui/time";
import { Chart } from "./timeline/chart";
import { Events, look } from "./timeline/events";
import { focus } from "./timeline/gestures";
import { GoTo, Point } from "./timeline/point";
import {
  around,
  day,
  hour,
  instant,
  length,
  minute,
  month,
  type Range,
  second,
  timestamp,
  within,
  year,
  zoom,
} from "./timeline/scale";
import "./timeline/timeline.css";

const spans = { Year: year, Month: month, Day: day, Hour: hour, Minute: minute, Second: second };

/** What is shown. Without an end it follows the present. */
interface View {
  span: number;
  end?: number;
}

export function Timeline({ group, query }: GroupProps) {
  const at = query.get("at") || "latest";
  const [view, setView] = useState<View>(); // none: everything
  const past = useLoad(
    async (options) => {
      const end = view?.end ?? now();
      const range = view && { from: timestamp(Math.max(0, end - view.span)), to: timestamp(end) };
      const request = { group: group.id, buckets: innerWidth < 700 ? 60 : 160, ...range };
      const answer = await api.getTimeline(request, options);
      const from = answer.earliestArchived; // the archive may reach further back than the site
      return !view && from && instant(from) < instant(answer.from)
        ? api.getTimeline({ ...request, from }, options)
        : answer;
    },
    [group.id],
    [view, group, every(2)],
  );
  const chosen = useLoad(
    async (options) => ({ at, point: await api.resolvePoint({ group: group.id, point: at }, options) }),
    [group.id],
    [at, group],
  );

  const to = view?.end ?? instant(past.value?.to);
  const range = { from: view ? to - view.span : instant(past.value?.from), to };
  const resolved = chosen.value && chosen.value.at !== "latest" ? instant(chosen.value.point.time) : undefined;
  const cursor = timeOf(at) ?? resolved;
  const choose = (point: string) => replace(href(["groups", group.id], point === "latest" ? {} : { at: point }));
  const show = (next: Range) =>
    setView({
      span: length(next),
      end: Math.max(1, Math.min(next.to, Math.max(now(), instant(past.value?.latest)) + length(next) / 2)),
    });
  const scale = (factor: number) => show(zoom(range, factor, focus(range, cursor)));
  useLayoutEffect(() => {
    if (view && cursor && !within(range, cursor)) show(around(cursor, view.span));
  }, [cursor]);

  if (past.value && !past.value.earliest && !past.value.earliestArchived)
    return (
      <Card title="Timeline">
        <Empty>There are no recovery points yet. They appear when the first copy has finished.</Empty>
      </Card>
    );

  const archived = past.value?.events.find(
    (e) => look(e).lane === "Archive" && e.point === (chosen.value?.point.point ?? at),
  );
  const onlyArchived = archived && ConnectError.from(chosen.error).code === Code.NotFound;
  const controls = (
    <fieldset class="zoom" aria-label="Zoom" disabled={!past.value && !past.error}>
      <button type="button" aria-pressed={!view} onClick={() => setView(undefined)}>
        All
      </button>
      {Object.entries(spans).map(([name, span]) => (
        <button
          key={name}
          type="button"
          aria-pressed={Math.round(view?.span ?? 0) === span}
          onClick={() => (cursor ? show(around(cursor, span)) : setView({ span }))}
        >
          {name}
        </button>
      ))}
      <button type="button" aria-label="Zoom out" onClick={() => scale(3)}>
        −
      </button>
      <button type="button" aria-label="Zoom in" onClick={() => scale(1 / 3)}>
        +
      </button>
    </fieldset>
  );
  return (
    <>
      <Card title="Timeline" actions={controls}>
        <Answer of={past}>
          {(value) => (
            <>
              {value.noLeader && (
                <Notice tone="warn">The nodes have no elected leader, so recent points may not be shown.</Notice>
              )}
              <Summary past={value} />
              <Chart
                past={value}
                range={range}
                cursor={cursor}
                point={chosen.value?.point.point}
                show={show}
                choose={choose}
              />
              <Legend />
            </>
          )}
        </Answer>
      </Card>
      <Card title="Recovery point" actions={<GoTo epochs={group.epoch} choose={choose} />}>
        {!onlyArchived && (
          <Answer of={chosen}>{(value) => <Point group={group.id} wanted={at} choose={choose} {...value} />}</Answer>
        )}
        {archived && <Archived group={group.id} event={archived} onlyCopy={!!chosen.error} />}
      </Card>
      {past.value && <Events group={group.id} events={past.value.events} choose={choose} />}
    </>
  );
}

function Archived({ group, event, onlyCopy }: { group: string; event: TimelineEvent; onlyCopy: boolean }) {
  const { title, tone } = look(event);
  const command = `redoubt archive restore ${group} --at ${event.point}`;
  return (
    <Notice tone={tone}>
      <strong>{title}:</strong> the archive has the disks as of <Time at={event.time} />, locked until{" "}
      <Time at={event.until} />.
      {onlyCopy && (
        <Hint
          text={`The site cannot open this point. To get the disks, run \`${command}\` with the bucket, the recovery key and a destination.`}
        />
      )}
    </Notice>
  );
}

function Summary({ past }: { past: GetTimelineResponse }) {
  const [from, span] = [instant(past.from), Math.round(instant(past.to) - instant(past.from))];
  const [writes = 0n, points = 0n] = [past.writes, past.points].map((list) => list.reduce((sum, n) => sum + n, 0n));
  return (
    <p class="muted">
      {plural(writes, "write")} and {plural(points, "recovery point")} in {duration(span / second)} from{" "}
      {dateTime(from, span < minute)} {zone(from)}
    </p>
  );
}

function Legend() {
  return (
    <div class="heading">
      <div class="row timeline-legend">
        <small class="every">Every write is a recovery point</small>
        <small class="thinned">Retention has deleted some points</small>
        <small class="gone">No points are kept</small>
      </div>
      <small id="timeline-help">Click or ← → to choose · scroll or + − to zoom · drag or Page Up, Down to move</small>
    </div>
  );
}
