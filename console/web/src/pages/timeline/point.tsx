// The chosen point, and what can be done with it.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { prepare } from "../../call";
import { now } from "../../clock";
import { bytes, dateTime, plural, sentence } from "../../format";
import type { ResolvePointResponse } from "../../gen/admin/v1/timeline_pb";
import { pointSpec, pointText, timeOf } from "../../point";
import { go, href } from "../../router";
import { download, may } from "../../session";
import { Action } from "../../ui/action";
import { NameField, text, TimeField } from "../../ui/field";
import { Badge, Problem } from "../../ui/notice";
import { StateOf, Warnings } from "../../ui/point";
import { timestamp } from "./scale";

export function GoTo({ epochs, choose }: { epochs: bigint; choose: (at: string) => void }) {
  const [error, setError] = useState<unknown>();
  function submit(event: SubmitEvent & { currentTarget: HTMLFormElement }) {
    event.preventDefault();
    try {
      choose(pointText(text(new FormData(event.currentTarget), "at"), epochs, now()) || "latest");
    } catch (impossible) {
      setError(impossible);
    }
  }
  return (
    <form class="row" onSubmit={submit} onInput={() => setError(undefined)} onClick={() => setError(undefined)}>
      <input
        name="at"
        aria-label="Time, position or bookmark"
        placeholder="-1h, yesterday, a bookmark"
        autocomplete="off"
        required
      />
      <button type="submit">Go</button>
      <button type="button" onClick={() => choose("latest")}>
        Newest
      </button>
      <button type="button" onClick={() => choose("latest-clean")}>
        Last clean point
      </button>
      <Problem error={error} />
    </form>
  );
}

interface Props {
  group: string;
  at: string;
  point: ResolvePointResponse;
  /** What is chosen now. While the site is asked for it, at and point are those of the choice before. */
  wanted: string;
  choose: (at: string) => void;
}

export function Point({ group, at, point, wanted, choose }: Props) {
  const stale = wanted !== at && wanted !== point.point;
  const { bookmark, check, laterWrites } = point;
  const asked = timeOf(at); // in a gap, or where points are thinned, the state is older
  const page = (name: string) => href(["groups", group, name], { at: point.point });
  const request = { group, point: pointSpec(point.point) };
  const state = (
    <p class="chosen">
      <StateOf time={point.time} point={point.point} />
    </p>
  );
  const warnings = <Warnings of={point.warnings} />;
  const name = <NameField example="before-the-upgrade" />;
  return (
    <>
      <div aria-live={at === "latest" ? "off" : "polite"}>{state}</div>
      <div class="row muted">
        <span>
          {asked && `This is the last recovery point at or before ${dateTime(asked, true)}. `}
          {point.reason && `${sentence(point.reason)}. `}
          {laterWrites ? `It excludes ${plural(laterWrites, "later write")}` : "No later writes are stored"}.
        </span>
        {!point.warnings.length && (
          <Badge tone={bookmark?.appConsistent ? "good" : "plain"}>
            {bookmark?.appConsistent ? "App" : "Crash"}-consistent
          </Badge>
        )}
        {bookmark && (
          <span>
            Bookmark <strong>{bookmark.name}</strong>
          </span>
        )}
        {check && !check.notRun && (
          <Badge tone={check.passed ? "good" : "bad"}>Check {check.passed ? "passed" : "failed"}</Badge>
        )}
        {point.onBranch && <Badge tone="warn">This point has writes that were later rolled back</Badge>}
      </div>
      {warnings}
      {/* What a time or "latest" means may change; the point that is acted on must not. */}
      <div class="row" onClickCapture={() => stale || choose(point.point)}>
        <Action
          label="Open as a test"
          disabled={stale}
          kind="primary"
          run={() => api.testFailover(request).then(() => go(href(["groups", group, "failover"])))}
        >
          {state}
          {warnings}
          <p>The recovery point opens as writable disks at the secondary site. Production is not affected.</p>
        </Action>
        <Action label="Fail over to this point" disabled={stale} run={async () => go(page("failover"))} />
        <Action
          label="Pin"
          disabled={stale}
          call={(fields) => prepare("pinPoint", { ...request, name: fields.get("name") as string })}
        >
          {state}
          <p>The recovery point is kept until you unpin it.</p>
          {name}
        </Action>
        <Action
          label="Hold"
          disabled={stale}
          right="hold"
          name={group}
          run={(fields) =>
            api.holdPoint({
              ...request,
              name: fields.get("name") as string,
              until: timestamp(Date.parse(text(fields, "until"))),
            })
          }
        >
          {state}
          <p>
            The recovery point is kept until the time you choose.{" "}
            <strong>No one can remove this hold or make it end earlier.</strong>
          </p>
          {name}
          <TimeField label="Keep until" name="until" future end />
        </Action>
        {may("operate") && (
          <a class="button" href={stale ? undefined : page("files")}>
            Browse files
          </a>
        )}
        {may("operate") &&
          point.disks.map((disk) => (
            <a
              key={disk.id}
              class="button"
              download
              href={stale ? undefined : download("disk", { group, disk: disk.name, at: point.point })}
            >
              Download {disk.name} ({bytes(disk.size)})
            </a>
          ))}
      </div>
    </>
  );
}
