// The way from an empty site to a proven one. The node judges the items, as it does for `redoubt doctor`.
import "./checklist.css";
import type { ComponentChildren } from "preact";
import { useRef, useState } from "preact/hooks";
import { api, explain } from "../../api";
import { sentence } from "../../format";
import type { ChecklistItem, Finding } from "../../gen/admin/v1/doctor_pb";
import { allows } from "../../group";
import { changed, every, groups } from "../../live";
import { useLoad } from "../../load";
import { go, href } from "../../router";
import { may } from "../../session";
import { Action } from "../../ui/action";
import { Select } from "../../ui/field";
import { Card, Progress } from "../../ui/layout";
import { Badge, Hint } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { ProtectDisk } from "../disks/protect";
import { ArchiveNow } from "../site/archivenow";
import { VerifyKey } from "../site/verifykey";

type Item = Finding & { item: ChecklistItem };

const titles: Record<string, string> = {
  host: "Add a host",
  protect: "Protect a disk, VM or server",
  key: "Verify the recovery key",
  alert: "Receive an alert",
  test: "Pass a test failover",
  nodes: "Run three nodes",
  lock: "Lock recovery points",
  archive: "Keep a copy in an archive",
};

const title = ({ name }: ChecklistItem) => titles[name] ?? sentence(name);

/** Undefined until the node has answered. */
export function useChecklist() {
  const { value, error } = useLoad((o) => api.diagnose({ checklist: true }, o), [], [changed.hosts.value, every(5)]);
  const known = useRef(value); // An open dialog outlasts a failed request.
  known.current = value ?? known.current;
  const items = known.current?.findings.filter((finding): finding is Item => !!finding.item);
  return { items, error, open: items?.filter(({ item }) => item.state === "open") };
}

/** With `last`, and once nothing is open, the checklist is at the end of the page. */
export function Checklist({ of, last }: { of: ReturnType<typeof useChecklist>; last: boolean }) {
  const { items, error, open } = of;
  const [expanded, setExpanded] = useState(false);
  const [warnings, setWarnings] = useState<string[]>([]);
  const failure = !!error && <p class="muted">The checklist cannot be updated: {explain(error).message}</p>;
  if (!items?.length || !open) return <div class="checklist last">{failure}</div>;
  const done = items.filter(({ item }) => item.state === "done").length;
  const dismissed = items.length - done - open.length;
  return (
    <div id="checklist" class={last || !open.length ? "checklist last" : "checklist"}>
      <Card
        title="Checklist"
        actions={
          <>
            <span class="muted">
              {done} of {items.length} done{dismissed > 0 && `, ${dismissed} dismissed`}
            </span>
            {open.length ? (
              <Progress label="Items done or dismissed" done={done + dismissed} total={items.length} />
            ) : (
              <button type="button" aria-expanded={expanded} onClick={() => setExpanded(!expanded)}>
                {expanded ? "Hide items" : "Show items"}
              </button>
            )}
          </>
        }
      >
        {failure}
        <Warnings of={warnings} />
        {(open.length > 0 || expanded) && (
          <ol>
            {items.map((each) => (
              <Row key={each.item.name} of={each}>
                <Form of={each} kind={each === open[0] ? "primary" : undefined} warn={setWarnings} />
              </Row>
            ))}
          </ol>
        )}
      </Card>
    </div>
  );
}

function Row({ of: { item, text }, children }: { of: Item; children: ComponentChildren }) {
  const { name, state } = item;
  return (
    <li class={state} aria-label={title(item)}>
      <div>
        <strong>{title(item)}</strong>{" "}
        {state === "dismissed" ? <Badge tone="plain">Dismissed</Badge> : <span class="unseen">({state})</span>}
        <small>{sentence(text)}.</small>
      </div>
      {may("operate") && state === "open" && (
        <div class="row">
          {children}
          <Action
            label="Dismiss"
            title={`Dismiss “${title(item)}”`}
            command={() => ["site", "checklist", "--dismiss", name]}
            run={() => api.dismissChecklistItem({ name })}
          >
            <p>{sentence(text)}.</p>
            <p>The checklist stops reminding anyone of this. The event log records it, and you can restore the item.</p>
          </Action>
        </div>
      )}
      {may("operate") && state === "dismissed" && (
        <div class="row">
          <Action label="Restore" run={() => api.dismissChecklistItem({ name, restore: true })} />
        </div>
      )}
    </li>
  );
}

interface FormProps {
  of: Item;
  kind?: "primary";
  warn: (warnings: string[]) => void;
}

/** Opens the form for an item's next step. */
function Form({ of: { item, fix }, kind, warn }: FormProps) {
  const link = (label: string, address: string) => (
    <a class={`button ${kind ?? ""}`} href={address}>
      {label}
    </a>
  );
  switch (item.name + (item.started ? " started" : "")) {
    case "host":
      return link("Add host", "#/site/hosts?form=add-host");
    case "host started":
      return link("Review host", "#/site/hosts");
    case "protect":
      return (
        <>
          <ProtectDisk kind={kind} />
          <a class="button" href="#/machines">
            VM or server
          </a>
        </>
      );
    case "protect started":
      return null;
    case "key started":
      return <VerifyKey kind={kind} onVerified={warn} />;
    case "alert":
      return link("Add channel", "#/alerts?form=add-channel");
    case "alert started":
      return <Action label="Send test alert" kind={kind} run={testAlerts} />;
    case "test":
      return <ForGroup label="Test failover" kind={kind} address={(id) => href(["groups", id, "failover"])} />;
    case "nodes":
      return link("Add node", "#/site/nodes?form=add-node");
    case "lock":
      return (
        <ForGroup label="Set lock" kind={kind} address={(id) => href(["groups", id, "retention"], { form: "lock" })} />
      );
    case "archive":
      return link("Set up archive", "#/site/archive?form=archive");
    case "archive started":
      return (
        <>
          <ArchiveNow kind={kind} />
          <a class="button" href="#/site/policies">
            Policies
          </a>
        </>
      );
  }
  return <Hint text={sentence(fix)} />;
}

async function testAlerts(): Promise<void> {
  const failed = (await api.testAlerts({})).results.find(({ error }) => error);
  if (failed) throw new Error(`Channel ${failed.channel}: ${[failed.error, failed.hint].filter(Boolean).join("; ")}`);
}

/** Goes to a page of a group that has recovery points, and asks which if there are several. */
function ForGroup({ label, kind, address }: { label: string; kind?: "primary"; address: (group: string) => string }) {
  const usable = [...(groups.value?.values() ?? [])].filter((group) => allows(group, "TestFailover"));
  const names = usable.map(({ id }) => id).toSorted();
  const [chosen, setChosen] = useState<string>();
  const group = chosen ?? names[0] ?? "";
  return (
    <Action label={label} submit="Continue" kind={kind} disabled={!group} run={async () => go(address(group))}>
      {names.length > 1 && (
        <Select
          label="Group"
          name="group"
          options={Object.fromEntries(names.map((name) => [name, name]))}
          value={group}
          onChange={setChosen}
        />
      )}
    </Action>
  );
}
