// All groups, the worst first.
import "./overview.css";
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { condition, unheard } from "../../contact";
import { bytes, count, list, plural } from "../../format";
import type { ClusterNode, Group } from "../../gen/admin/v1/admin_pb";
import { atOneSite, atSecondary, lag, rpo, writer } from "../../group";
import { groups, site } from "../../live";
import { may, session } from "../../session";
import { Health, NodeState } from "../../states";
import { Card, Heading } from "../../ui/layout";
import { Empty, type Tone } from "../../ui/notice";
import { Reasons, toneOf } from "../../ui/state";
import { SilentHosts } from "../silent";
import { Checklist, useChecklist } from "./checklist";
import { GroupList } from "./list";
import { Results } from "./results";
import { Running } from "./running";
import { Toolbar, useSelection } from "./selection";
import { Waiting } from "./waiting";

const names = new Intl.Collator("en", { numeric: true });
const rank = (group: Group) => [Health.critical, Health.warning, Health.normal].indexOf(group.health?.level ?? "");

// Not by RPO: rows would change places under the pointer.
const worstFirst = (a: Group, b: Group) => rank(a) - rank(b) || names.compare(a.id, b.id);

function matches(group: Group, words: string[]): boolean {
  const text = [
    group.id,
    group.source,
    group.machine?.name,
    group.machine?.host,
    writer(group),
    condition(group),
    group.health?.level,
  ]
    .join(" ")
    .toLowerCase();
  return words.every((word) => text.includes(word));
}

export function Overview() {
  const [search, setSearch] = useState("");
  const byName = groups.value;
  const all = useMemo(() => [...(byName?.values() ?? [])].toSorted(worstFirst), [byName]);
  const selection = useSelection();
  const checklist = useChecklist();
  const words = search.toLowerCase().split(/\s+/);
  const found = all.filter((group) => matches(group, words));
  return (
    <>
      <Heading
        title="Overview"
        actions={
          <a class="button" href="#/machines">
            VMs and servers
          </a>
        }
      >
        Hello, {session.value?.person?.name}. This site has {plural(all.length, "protection group")} on{" "}
        {plural(new Set(all.map((group) => group.source)).size, "host")}.
      </Heading>
      <SilentHosts />
      <Reasons of={site.value?.node?.health?.reasons} />
      <Waiting />
      <Summary all={all} open={checklist.open?.length} />
      <Running />
      <Results />
      {/* On a site in use, the checklist must not push the groups away or move them under the pointer. */}
      <Checklist of={checklist} last={all.length > 1 || all[0]?.health?.level === Health.critical} />
      <Card
        title="Groups"
        actions={
          <>
            <span class="muted" aria-live="polite">
              {search && `${count(found.length)} of ${count(all.length)}`}
            </span>
            <input
              type="search"
              aria-label="Search groups"
              placeholder="Name, host or state"
              value={search}
              onInput={(event) => setSearch(event.currentTarget.value)}
            />
          </>
        }
      >
        {may("operate") && all.length > 0 && <Toolbar all={all} found={found} selection={selection} />}
        {found.length ? (
          <GroupList groups={found} selection={may("operate") ? selection : undefined} />
        ) : all.length ? (
          <Empty>No group matches “{search}”.</Empty>
        ) : (
          <Empty>
            Nothing is protected yet. <a href="#/site/hosts">Add a host</a>, then protect{" "}
            <a href="#/site/hosts?form=protect-disk">a disk</a> or <a href="#/machines">a VM or server</a>.
          </Empty>
        )}
      </Card>
    </>
  );
}

/** `open` counts the items of the checklist, if that is known. */
function Summary({ all, open }: { all: Group[]; open?: number }) {
  const at = (level: string) => all.filter((group) => group.health?.level === level).length;
  const silent = all.filter(unheard).length;
  const disks = all.flatMap((group) => group.disks);
  const nodes = site.value?.cluster.filter((node) => node.state !== NodeState.removed) ?? [];
  const up = nodes.filter((node) => node.alive).length;
  return (
    <dl class="tiles">
      <Tile
        name="Healthy groups"
        tone={silent ? "bad" : toneOf(all[0]?.health?.level)}
        value={`${count(at(Health.normal))} of ${count(all.length)}`}
      >
        {[
          silent && `${count(silent)} without contact`,
          at(Health.critical) && `${count(at(Health.critical))} critical`,
          at(Health.warning) && `${count(at(Health.warning))} with a warning`,
        ]
          .filter(Boolean)
          .join(", ") ||
          (open === 0 && "no warnings")}
        {!!open && (
          <div>
            <a href="#/" onClick={() => document.getElementById("checklist")?.scrollIntoView()}>
              {plural(open, "checklist item")} open
            </a>
          </div>
        )}
      </Tile>
      <WorstRPO all={all} />
      <Tile name="Disks" value={bytes(disks.reduce((sum, disk) => sum + disk.size, 0n))}>
        {plural(disks.length, "disk")}, {plural(all.filter(atSecondary).length, "group")} failed over
      </Tile>
      <Tile
        name="Nodes up"
        tone={up < nodes.length ? "bad" : nodes.length === 1 ? "warn" : undefined}
        value={`${up} of ${nodes.length}`}
      >
        {bytes(nodes.reduce((sum, node) => sum + node.shardBytes, 0n))} of history
        {nodes.length === 1 && ", no redundancy"}
      </Tile>
      <FreeSpace nodes={nodes} />
    </dl>
  );
}

function FreeSpace({ nodes }: { nodes: ClusterNode[] }) {
  const known = nodes.flatMap(({ id, freeBytes }) => (freeBytes === undefined ? [] : [{ id, free: freeBytes }]));
  const [fullest] = known.toSorted((a, b) => Number(a.free - b.free));
  const short = (room: string) => nodes.some((node) => node.room === room);
  return (
    <Tile
      name="Free space"
      tone={short("none") ? "bad" : short("low") ? "warn" : undefined}
      value={fullest ? bytes(known.reduce((sum, { free }) => sum + free, 0n)) : "–"}
    >
      {fullest && `least on ${fullest.id}: ${bytes(fullest.free)}`}
    </Tile>
  );
}

function WorstRPO({ all }: { all: Group[] }) {
  const alone = all.filter(atOneSite);
  if (alone.length)
    return (
      <Tile name="Worst RPO now" tone="warn" value="One site">
        new writes of{" "}
        {list(
          alone.map(({ id }) => id),
          2,
        )}{" "}
        are at one site only
      </Tile>
    );
  const measured = all.filter((group) => lag(group) !== undefined);
  const [slowest] = measured.toSorted((a, b) => (lag(b) ?? 0) - (lag(a) ?? 0));
  return (
    <Tile name="Worst RPO now" value={slowest ? rpo(slowest) : "–"}>
      {measured.length < all.length
        ? `unknown for ${plural(all.length - measured.length, "group")}`
        : slowest && (lag(slowest) ? `in ${slowest.id}` : "all reported writes are replicated")}
    </Tile>
  );
}

function Tile({
  name,
  value,
  tone,
  children,
}: {
  name: string;
  value: string;
  tone?: Tone;
  children: ComponentChildren;
}) {
  return (
    <div class="card">
      <dt class="muted">{name}</dt>
      <dd>
        <b class={tone && `tinted ${tone}`}>{value}</b>
        <small>{children}</small>
      </dd>
    </div>
  );
}
