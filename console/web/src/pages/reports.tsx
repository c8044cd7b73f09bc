// The weekly report, for the screen and for paper.
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { api } from "../api";
import { millis, now } from "../clock";
import { bytes, count, duration, setting } from "../format";
import type { GetReportResponse, ReportGroup, ReportInterval } from "../gen/admin/v1/report_pb";
import { useLoad } from "../load";
import { href, replace, route } from "../router";
import { describeChange } from "../ui/addresses";
import { Chart } from "../ui/chart";
import { Card, Facts, Heading, Table } from "../ui/layout";
import { Answer, Badge } from "../ui/notice";
import { State } from "../ui/state";
import { Time, took } from "../ui/time";

const day = 86_400_000;
const keptWeeks = 6;

/** The days and weeks of a report are those of UTC. */
const date = (ms: number) => new Date(ms).toISOString().slice(0, 10);

function mondays(): string[] {
  const latest = now() - ((new Date(now()).getUTCDay() + 6) % 7) * day;
  return Array.from({ length: keptWeeks }, (_, i) => date(latest - 7 * i * day));
}

async function load(week: string, options: { signal: AbortSignal }) {
  if (week && Number.isNaN(Date.parse(week))) throw new Error(`"${week}" is not a date.`);
  return api.getReport({ week: week ? timestampFromMs(Date.parse(week)) : undefined }, options);
}

export function Reports() {
  const week = route.value.query.get("week") ?? "";
  const answer = useLoad((o) => load(week, o), [week]);
  const report = answer.value;
  const actions = (
    <>
      <select
        class="screen-only"
        aria-label="Period"
        value={week}
        onChange={({ currentTarget: { value } }) => replace(href(["reports"], value ? { week: value } : {}))}
      >
        <option value="">The last seven days</option>
        {[...new Set([...mondays(), week])].filter(Boolean).map((monday) => (
          <option key={monday} value={monday}>
            Week of {monday}
          </option>
        ))}
      </select>
      <button type="button" disabled={!report} onClick={() => print()}>
        Print or save as PDF
      </button>
    </>
  );
  return (
    <>
      <Heading title="Weekly report" actions={actions}>
        {report?.from && (
          <p>
            {report.site} · {date(millis(report.from))} to {date(millis(report.from) + 6 * day)} (UTC) · written by{" "}
            {report.node} on <Time at={report.generated} />
          </p>
        )}
      </Heading>
      <Answer of={answer}>{(value) => <Report report={value} />}</Answer>
    </>
  );
}

/** It rounds down, so that only the whole is shown as 100%. */
const share = (part: number, whole: number) => (whole ? `${Math.floor((10_000 * part) / whole) / 100}%` : "–");

function Name({ group: { name, host } }: { group: ReportGroup }) {
  return (
    <>
      <strong>{name}</strong>
      <small>{host}</small>
    </>
  );
}

function Omitted({ listed, total }: { listed: number; total: number }) {
  return total > listed ? <small>{count(total - listed)} more are in the event log.</small> : null;
}

// The tables have no limit, because a printed report must be complete.
function Report({ report }: { report: GetReportResponse }) {
  const { summary, groups, incidents, jobs } = report;
  const ofGroups = { rows: groups, id: (group: ReportGroup) => group.name, empty: "No group was protected." };
  return (
    <>
      <Card title="Summary">
        <ul>
          {summary.map((line) => (
            <li key={line}>{line}</li>
          ))}
        </ul>
      </Card>
      <Charts report={report} />
      <Card title="Protection and RPO">
        <Table
          {...ofGroups}
          columns={{
            Group: (group) => <Name group={group} />,
            Protected: (group) => <Protected group={group} />,
            "RPO target": (group) => (
              <>
                {group.rpoTargetSeconds ? setting(group.rpoTargetSeconds) : "–"}
                {group.rpoTargetIsDefault && <small>the default</small>}
              </>
            ),
            "Within target": ({ rpoMeasuredSeconds: measured, rpoMissedSeconds: missed }) => (
              <>
                <span class={missed ? "tinted bad" : undefined}>{share(measured - missed, measured)}</span>
                {missed > 0 && <small>missed for {duration(missed)}</small>}
              </>
            ),
            "Worst lag": (group) => (group.rpoMeasuredSeconds ? duration(group.worstLagSeconds) : "Unknown"),
          }}
        />
      </Card>
      <Card title="Verification and tests">
        <Table
          {...ofGroups}
          columns={{
            Group: (group) => <Name group={group} />,
            "Last verified": ({ verified, differed }) => (
              <>
                {verified ? <Time at={verified} /> : "Never"} {differed && <Badge tone="bad">The sites differed</Badge>}
              </>
            ),
            "Recovery checks": ({ checksPassed, checksFailed, checksNotRun }) => (
              <span class={checksFailed ? "tinted bad" : undefined}>
                {Object.entries({ passed: checksPassed, failed: checksFailed, "could not run": checksNotRun })
                  .flatMap(([result, n]) => (n ? [`${count(n)} ${result}`] : []))
                  .join(", ") || "None"}
              </span>
            ),
            "Test failovers": ({ testFailovers }) => count(testFailovers),
          }}
        />
      </Card>
      {report.addresses.length > 0 && (
        <Card title="Current addresses">
          <Table
            rows={report.addresses}
            id={({ group }) => group}
            columns={{
              Group: ({ group }) => group,
              "At the secondary site": ({ addresses }) =>
                addresses.map(describeChange).join("; ") || "No static address is known",
              Notes: ({ conflicts, warnings }) => (
                <span class={conflicts.length ? "tinted bad" : undefined}>
                  {[...conflicts.map(({ problem }) => problem), ...warnings].join(". ")}
                </span>
              ),
            }}
          />
        </Card>
      )}
      <Card title="Incidents">
        <Table
          rows={incidents}
          id={(incident) => incidents.indexOf(incident)}
          empty="No incident was recorded."
          columns={{
            Began: ({ began }) => <Time at={began} />,
            Lasted: ({ began, ended }) => (ended ? took(began, ended) : "Unresolved"),
            Level: ({ level }) => <State of={level} />,
            Subject: ({ subject }) => subject,
            Problem: ({ text }) => text,
          }}
        />
        <Omitted listed={incidents.length} total={report.incidentCount} />
      </Card>
      <Card title="Jobs and plans">
        <Table
          rows={jobs}
          id={(job) => jobs.indexOf(job)}
          empty="No failover, failback or plan run was recorded."
          columns={{
            Ended: ({ time }) => <Time at={time} />,
            Subject: ({ subject }) => subject,
            Result: ({ text, failed }) => <span class={failed ? "tinted bad" : undefined}>{text}</span>,
          }}
        />
        <Omitted listed={jobs.length} total={report.jobCount} />
      </Card>
    </>
  );
}

function period({ start, seconds }: ReportInterval) {
  const ms = start ? millis(start) : 0;
  return { start: ms, end: ms + 1000 * seconds };
}

function Charts({ report: { intervals, capacity } }: { report: GetReportResponse }) {
  const lags = intervals
    .filter((v) => v.worstLagGroup)
    .map((v) => ({
      ...period(v),
      value: v.worstLagSeconds,
      text: `${duration(v.worstLagSeconds)} (${v.worstLagGroup})`,
    }));
  const stored = intervals.map((v) => ({ ...period(v), value: Number(v.storedBytes), text: bytes(v.storedBytes) }));
  return (
    <div class="columns">
      <Card title="Replication lag">
        <Chart name="Worst lag" columns={lags} units={{ ms: 0.001, s: 1, min: 60, h: 3600 }} />
      </Card>
      <Card title="Capacity">
        <Chart name="Space in use" columns={stored} units={{ KiB: 1024, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 }} />
        {capacity && (
          <Facts
            of={{
              "Stored now": bytes(capacity.storedBytes),
              "Free now": bytes(capacity.freeBytes),
              Growth: capacity.growthBytesPerDay > 0 && `${bytes(capacity.growthBytesPerDay)} a day`,
              "Still needed": capacity.needsBytes > 0n && bytes(capacity.needsBytes),
              "Full on": capacity.fullAt && <span class="tinted bad">{date(millis(capacity.fullAt))}</span>,
            }}
          />
        )}
      </Card>
    </div>
  );
}

function Protected({ group: { protectedSeconds, observedSeconds, lapses, unprotectedDisks } }: { group: ReportGroup }) {
  const reasons = [
    ...lapses.map(({ reason, seconds }) => `${reason} for ${duration(seconds)}`),
    ...unprotectedDisks.map((disk) => `VM disk ${disk} is not protected`),
  ];
  return (
    <>
      <span class={reasons.length ? "tinted bad" : undefined}>{share(protectedSeconds, observedSeconds)}</span> of{" "}
      {duration(observedSeconds)}
      <small>{reasons.join(", ")}</small>
    </>
  );
}
