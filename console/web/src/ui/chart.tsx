// A column chart of one value over time, with the same figures as a table.
import "./chart.css";
import { dateTime, zone } from "../format";
import { Table } from "./layout";

/** Its times are in milliseconds. */
export interface Column {
  start: number;
  end: number;
  value: number;
  text: string;
}

interface ChartProps {
  name: string;
  columns: Column[];
  /** The sizes of the axis' possible units by their names, the smallest first. */
  units: Record<string, number>;
}

/** A new site's few columns keep a normal width. */
const minColumns = 12;

/** Returns the top of the axis and its labels, from the top down. */
function axis(highest: number, units: Record<string, number>) {
  const [unit, size] = Object.entries(units).findLast(([, n], i) => i === 0 || n <= highest) ?? ["", 1];
  const least = Math.max(highest / size, 1);
  const power = 10 ** Math.floor(Math.log10(least));
  const top = power * ([1, 2, 3, 4, 6, 8].find((n) => n * power >= least) ?? 10);
  return { top: top * size, labels: [top, top / 2, 0].map((n) => `${n} ${unit}`) };
}

const minute = (ms: number) => `${dateTime(ms).slice(0, 16)} ${zone(ms)}`;

export function Chart({ name, columns, units }: ChartProps) {
  const [first, last] = [columns[0], columns.at(-1)];
  if (!first || !last) return <p class="empty">Nothing was measured in this period.</p>;
  const step = first.end - first.start;
  const span = Math.max(last.end - first.start, minColumns * step);
  const peak = columns.reduce((a, b) => (b.value > a.value ? b : a));
  const { top, labels } = axis(peak.value, units);
  const caption = `${name}, by ${{ 1: "minute", 60: "hour" }[step / 60_000] ?? `${step / 60_000}-minute period`}`;
  return (
    <>
      <p class="muted">
        {caption}. Highest: <strong>{peak.text}</strong>.
      </p>
      <div class="graph" role="img" aria-label={`${caption}, from ${minute(first.start)} to ${minute(last.end)}`}>
        <div class="graph-values">
          {labels.map((label) => (
            <span key={label}>{label}</span>
          ))}
        </div>
        <svg viewBox={`0 0 ${span / step} 100`} preserveAspectRatio="none">
          <path d={[0, 50, 100].map((y) => `M0 ${y}H${span / step}`).join("")} />
          {columns.map(({ start, value, text }) => {
            const height = Math.max(1, (100 * value) / top); // zero must differ from a time without samples
            return (
              <rect key={start} x={(start - first.start) / step + 0.1} y={100 - height} width={0.8} height={height}>
                <title>{`${minute(start)}: ${text}`}</title>
              </rect>
            );
          })}
        </svg>
        <div class="graph-times">
          {[0, span / 2, span].map((offset) => (
            <span key={offset}>{minute(first.start + offset).replace(" ", "\n")}</span>
          ))}
        </div>
      </div>
      <details class="screen-only">
        <summary>Show as a table</summary>
        <Table
          rows={columns}
          id={({ start }) => start}
          columns={{ From: ({ start }) => minute(start), [name]: ({ text }) => text }}
        />
      </details>
    </>
  );
}
