// The demo's three tasks. Progress follows from the state of the site, so it survives a reload or a detour.
import type { ComponentChildren } from "preact";
import type { Group } from "../../gen/admin/v1/admin_pb";
import type { Suspicion } from "../../gen/admin/v1/suspicion_pb";
import { allows, atSecondary } from "../../group";
import { href, route } from "../../router";
import { asShown } from "../../session";
import { Action } from "../../ui/action";

/** See taskState in demo/guidedtasks.go. */
export interface TaskState {
  before: string;
  hostUp: boolean;
  file: string;
  content: string;
  problem: string;
  files: number;
  identical: number;
}

interface Step {
  title: string;
  text: string;
  control?: ComponentChildren;
  done: boolean;
}

export interface Task {
  group: string;
  title: string;
  summary: string;
  result: string;
  steps: (state: TaskState, group: Group, suspicion?: Suspicion) => Step[];
}

export async function askDemo(path: string, init: RequestInit): Promise<Response> {
  const response = await fetch(`/demo/${path}`, asShown(init));
  if (!response.ok) throw new Error(await response.text());
  return response;
}

export const intact = ({ files, identical }: TaskState) => files > 0 && identical === files;
const committed = (group: Group) =>
  atSecondary(group) && !allows(group, "Commit") && !group.job?.kind.endsWith("failover");

const trigger = (label: string, path: string, kind: "danger" | "primary" = "danger") => (
  <Action key={path} label={label} kind={kind} run={() => askDemo(path, { method: "POST" })} />
);

/** A link to a tab of a group, unless the user is there. */
function visit(label: string, { id }: Group, tab: string, query?: Record<string, string>) {
  const address = href(["groups", id, tab], query);
  return (
    address !== href(route.value.path, Object.fromEntries(route.value.query)) && (
      <a class="button primary" href={address}>
        {label}
      </a>
    )
  );
}

export const tasks: Task[] = [
  {
    group: "wiki",
    title: "Get a deleted file back",
    summary: "Delete the price list, then open the disk as it was a moment earlier.",
    result: "The price list is back, with its last edit. No one had to make a backup first.",
    steps(state, group) {
      const link = visit("Open the earlier point", group, "files", { at: state.before, path: "data/sales" });
      return [
        {
          title: "Delete the file",
          text: "The price list is on the wiki's disk, and Bob has just updated it.",
          control: trigger("Delete prices.csv", "wiki/start"),
          done: !!state.before,
        },
        {
          title: "Go back in time",
          text: "The file is gone. But every write is a recovery point, so you can browse the disk as it was just before.",
          control: link,
          done: !link,
        },
        {
          title: "Put it back",
          text: "Choose “Restore” beside prices.csv below. If you do not know when a file was lost, “Deleted files” finds it.",
          done: intact(state),
        },
      ];
    },
  },
  {
    group: "shop",
    title: "Lose the primary and fail over",
    summary: "Kill the shop's host, and bring its orders back at the secondary site.",
    result: "The shop is back on its own host, and is protected again.",
    steps: (state, group) => [
      {
        title: "Lose the host",
        text: "The shop runs on host s1. This kills its process without warning.",
        control: trigger("Kill host s1", "shop/start"),
        done: !!state.before,
      },
      {
        title: "Fail over",
        text: "The host is down. The failover page shows what would be lost. Choose “Start unplanned failover” at its end.",
        control: visit("Go to the failover", group, "failover", { kind: "unplanned" }),
        done: atSecondary(group),
      },
      {
        title: "Commit",
        text: "The secondary site now serves the disk. Check the orders, then choose “Commit” to keep this point.",
        control: visit("Go to the failover", group, "failover"),
        done: committed(group),
      },
      {
        title: "Repair the host",
        text: "When the host returns, it learns of the failover and makes its own disk read-only.",
        control: trigger("Start host s1", "shop/restart", "primary"),
        done: committed(group) && state.hostUp,
      },
      {
        title: "Fail back",
        text: "Choose “Replicate back”, which sends only the changes. When s1 is in sync, choose “Fail back”.",
        control: visit("Go to the failover", group, "failover"),
        done: !atSecondary(group) && state.hostUp,
      },
    ],
  },
  {
    group: "billing",
    title: "Recover from ransomware",
    summary: "Encrypt 400 invoices, watch Redoubt notice, and return to the last clean point.",
    result:
      "All invoices are readable again. Billing runs at the secondary site until you trust its host and fail back.",
    steps: (state, group, suspicion) => [
      {
        title: "Attack",
        text: "This encrypts the sample invoices on the demo's own disk, and discards the key.",
        control: trigger("Encrypt the invoices", "billing/start"),
        done: !!state.before,
      },
      {
        title: "Wait for the alert",
        text: "No one has told Redoubt. It examines the replicated writes every five seconds.",
        control: <progress aria-label="Waiting for the alert" />,
        done: !!suspicion,
      },
      {
        title: "Recover",
        text: `Redoubt has noticed the attack, and found the last clean point. Go there, and choose “${allows(group, "Commit") ? "Change point" : "Start unplanned failover"}” further down the page.`,
        control: visit("Go to the clean point", group, "failover", { at: suspicion?.cleanPoint ?? "" }),
        done: intact(state),
      },
      {
        title: "Close the incident",
        text: "The invoices are back. Choose “Commit” to keep this point, then “Mark as resolved” to end the alert.",
        control: visit("Go to the failover", group, "failover"),
        done: intact(state) && !allows(group, "Commit") && (!suspicion || !!suspicion.closed),
      },
    ],
  },
];
