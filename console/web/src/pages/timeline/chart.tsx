// The picture of a range of the past. The last answer is drawn where it belongs in the
// present range, so that zooming and dragging never wait for the site.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { dateTime, plural } from "../../format";
import type { GetTimelineResponse, TimelineEvent } from "../../gen/admin/v1/timeline_pb";
import { identity, lanes, look } from "./events";
import { type Props, useGestures } from "./gestures";
import { clamp, instant, length, percent, type Range, ticks, within } from "./scale";

const left = (range: Range, ms: number) => ({ left: `${percent(range, ms)}%` });

/** The place of an event that lasts. */
const stretch = (range: Range, { time, until }: TimelineEvent) => ({
  ...left(range, instant(time)),
  right: `${until ? 100 - percent(range, instant(until)) : 0}%`,
});

export function Chart(props: Props) {
  const { past, range, cursor, choose } = props;
  const plot = useRef<HTMLDivElement>(null);
  const { hover, handlers } = useGestures(plot, props);
  const [labels, setLabels] = useState(2);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) =>
      setLabels(clamp(Math.floor((entry?.contentRect.width ?? 0) / 100), 3, 12)),
    );
    if (plot.current) observer.observe(plot.current);
    return () => observer.disconnect();
  }, []);
  // A label at an edge would be cut off.
  const marks = ticks(range, labels).filter(({ at }) => Math.abs(percent(range, at) - 50) < 50 - 40 / labels);
  return (
    <div class="timeline">
      <div
        ref={plot}
        class="plot"
        role="slider"
        tabIndex={0}
        aria-label="Point in time"
        aria-describedby="timeline-help"
        aria-valuenow={Math.round(percent(range, cursor ?? range.to))}
        aria-valuetext={cursor ? dateTime(cursor, true) : "the newest point"}
        {...handlers}
      >
        {marks.map(({ at }) => (
          <i key={at} class="rule" style={left(range, at)} />
        ))}
        <span class="caption">Writes</span>
        <Bars past={past} range={range} />
        {past.events
          .filter((e) => ["gap", "overlay", "suspicion"].includes(e.kind))
          .map((e) => (
            <span key={identity(e)} class={`span ${e.kind} ${look(e).tone}`} style={stretch(range, e)}>
              {e.kind === "gap" ? e.name : look(e).title}
            </span>
          ))}
        {past.singles
          .filter((w) => within(range, instant(w.time)))
          .map((w) => (
            <i key={w.point} class="single" title={w.point} style={left(range, instant(w.time))} />
          ))}
        {cursor && within(range, cursor) && <i class="cursor" style={left(range, cursor)} />}
        {hover !== undefined && <Hover past={past} range={range} at={range.from + hover * length(range)} />}
      </div>
      <div class="axis" aria-hidden="true">
        {marks.map(({ at, label }) => (
          <span key={at} style={left(range, at)}>
            {label}
          </span>
        ))}
      </div>
      {lanes
        .filter((lane) => lane !== "Archive" || past.earliestArchived)
        .map((lane) => (
          <Lane
            key={lane}
            name={lane}
            range={range}
            choose={choose}
            events={past.events.filter((e) => look(e).lane === lane)}
          />
        ))}
    </div>
  );
}

function Bars({ past, range }: { past: GetTimelineResponse; range: Range }) {
  const from = instant(past.from);
  const width = (instant(past.to) - from) / past.writes.length;
  const peak = Math.max(1, ...past.writes.map(Number));
  const paths = { every: "", thinned: "", gone: "" };
  past.writes.forEach((writes, i) => {
    const points = past.points[i] ?? 0n;
    if (!writes && !points) return;
    const top = 98 - 82 * Math.sqrt(Number(writes) / peak); // the root keeps quiet times visible
    const [x1, x2] = [i + 0.1, i + 0.9].map((edge) => percent(range, from + edge * width));
    paths[points >= writes ? "every" : points ? "thinned" : "gone"] += `M${x1} 100V${top}H${x2}V100z`;
  });
  return (
    <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
      {Object.entries(paths).map(([kind, d]) => (
        <path key={kind} class={kind} d={d} />
      ))}
    </svg>
  );
}

function Hover({ past, range, at }: { past: GetTimelineResponse; range: Range; at: number }) {
  const bucket = Math.floor(
    (percent({ from: instant(past.from), to: instant(past.to) }, at) / 100) * past.writes.length,
  );
  return (
    <span class="hover" style={left(range, at)}>
      <span style={{ translate: `-${percent(range, at)}%` }}>
        {dateTime(at, true)} · {past.estimated && "about "}
        {plural(past.writes[bucket] ?? 0, "write")}
      </span>
    </span>
  );
}

/** For eye and pointer: keyboards and screen readers have the same events in a table. */
function Lane({
  name,
  events,
  range,
  choose,
}: { name: string; events: TimelineEvent[] } & Pick<Props, "range" | "choose">) {
  return (
    <div class="lane" aria-hidden="true">
      <span class="caption">{name}</span>
      {events
        .filter((e) => e.kind === "branch" || within(range, instant(e.time)))
        .map((e) => (
          <i
            key={identity(e)}
            class={`${look(e).tone} ${e.kind === "branch" ? "branch" : "mark"}`}
            data-sign={look(e).sign}
            title={`${look(e).title} ${e.name}`}
            style={e.kind === "branch" ? stretch(range, e) : left(range, instant(e.time))}
            onClick={() => choose(e.point)}
          />
        ))}
    </div>
  );
}
