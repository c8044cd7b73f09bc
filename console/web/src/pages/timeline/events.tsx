// What has happened in a range of the past, in words.
import { useState } from "preact/hooks";
import { prepare } from "../../call";
import { count, sentence, who } from "../../format";
import type { TimelineEvent } from "../../gen/admin/v1/timeline_pb";
import { Action } from "../../ui/action";
import { Card, Table } from "../../ui/layout";
import { Badge, type Tone } from "../../ui/notice";
import { Time } from "../../ui/time";

export const lanes = ["Bookmarks", "Checks", "Pins and holds", "Failovers", "Archive"] as const;

interface Look {
  title: string;
  tone: Tone;
  sign: string;
  lane?: (typeof lanes)[number];
}

const looks: Record<string, Look> = {
  bookmark: { title: "Bookmark", tone: "info", sign: "◇", lane: "Bookmarks" },
  "app-bookmark": { title: "App-consistent bookmark", tone: "info", sign: "◆", lane: "Bookmarks" },
  "check-passed": { title: "Check passed", tone: "good", sign: "✓", lane: "Checks" },
  "check-failed": { title: "Check failed", tone: "bad", sign: "✕", lane: "Checks" },
  "check-not-run": { title: "Check not run", tone: "plain", sign: "?", lane: "Checks" },
  pin: { title: "Pin", tone: "plain", sign: "●", lane: "Pins and holds" },
  hold: { title: "Hold", tone: "warn", sign: "■", lane: "Pins and holds" },
  export: { title: "Open as a test", tone: "info", sign: "○", lane: "Failovers" },
  archived: { title: "Archived", tone: "good", sign: "▲", lane: "Archive" },
  "archived-damaged": { title: "Archived, but damaged", tone: "bad", sign: "✕", lane: "Archive" },
  suspicion: { title: "Suspected encryption", tone: "bad", sign: "" },
  gap: { title: "Gap", tone: "bad", sign: "" },
  overlay: { title: "May be inconsistent", tone: "warn", sign: "" },
  branch: { title: "Branch", tone: "warn", sign: "↳", lane: "Failovers" },
  cancel: { title: "Failover cancelled", tone: "plain", sign: "←", lane: "Failovers" },
  failback: { title: "Failback", tone: "good", sign: "←", lane: "Failovers" },
  epoch: { title: "New epoch", tone: "plain", sign: "→", lane: "Failovers" },
};

export const look = ({ kind }: TimelineEvent): Look =>
  looks[kind] ?? { title: sentence(kind.replace("-", " ")), tone: "bad", sign: "→", lane: "Failovers" };

export const identity = (e: TimelineEvent) => `${e.kind} ${e.name} ${e.point} ${e.time?.nanos}`;

const few = 12;

export function Events({
  group,
  events,
  choose,
}: {
  group: string;
  events: TimelineEvent[];
  choose: (at: string) => void;
}) {
  const [all, setAll] = useState(false);
  const more = !all && events.length > few && (
    <button type="button" onClick={() => setAll(true)}>
      Show all {count(events.length)}
    </button>
  );
  return (
    <Card title="Events in this range" actions={more}>
      <Table
        rows={events.slice(all ? 0 : -few).toReversed()}
        id={identity}
        empty="No bookmarks, checks, holds, gaps or failovers in this range."
        columns={{
          Time: (e) => <Time at={e.time} />,
          Event: (e) => <Badge tone={look(e).tone}>{look(e).title}</Badge>,
          Details: (e) => <Details event={e} />,
          Point: (e) => (
            <div class="row">
              <button type="button" onClick={() => choose(e.point)}>
                {e.point}
              </button>
              {e.kind === "pin" && (
                <Action label="Unpin" call={() => prepare("unpinPoint", { group, name: e.name })}>
                  <p>
                    The pin {e.name} no longer keeps recovery point {e.point}.
                  </p>
                </Action>
              )}
            </div>
          ),
        }}
      />
    </Card>
  );
}

const meanings: Record<string, string> = {
  suspicion: "Writes after this estimated clean point looked like mass encryption",
  archived: "A copy is in the archive",
  "archived-damaged": "The copy in the archive has failed its verification",
  branch: "Writes that were saved separately, because a failover returned the disks to an earlier point",
  overlay: "A VM disk had an external snapshot. Recovery points from this period may be inconsistent.",
};

/** What the end of an event means, if it is more than its end. */
const endings: Record<string, string> = {
  suspicion: "detected at",
  archived: "locked until",
  "archived-damaged": "locked until",
};

function Details({ event: { kind, name, by, until, more } }: { event: TimelineEvent }) {
  return (
    <>
      {kind === "gap" ? `No recovery points: ${name}` : (meanings[kind] ?? name)}
      {until && (
        <small>
          {endings[kind] ?? "until"} <Time at={until} />
        </small>
      )}
      {by && <small>by {who(by)}</small>}
      {more && <small>and others: zoom in to see them</small>}
    </>
  );
}
