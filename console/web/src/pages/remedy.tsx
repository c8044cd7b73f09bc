// The button for what a group needs next.
import { api } from "../api";
import { unheard } from "../contact";
import type { Group } from "../gen/admin/v1/admin_pb";
import { allows, suffers, worstReason } from "../group";
import { noMajority } from "../live";
import { useLoad } from "../load";
import { operands } from "../quote";
import { href } from "../router";
import { GroupState } from "../states";
import { Action } from "../ui/action";
import { released } from "./disks/protect";

const siteTroubles = ["no-majority", "node-away", "no-room", "redundancy"];

/** The buttons that get replication going again, or undefined if no single action does. */
export function fixButtons(group: Group) {
  const { id, source } = group;
  if (allows(group, "Resume"))
    return (
      <Action key="resume" label="Resume" title={`Resume ${id}`} run={() => api.resumeGroup({ group: id })}>
        <p>Replication continues from where it was paused.</p>
      </Action>
    );
  if (allows(group, "Protect")) return <Protect key={id} group={group} />;
  if (allows(group, "Resynchronise") && (suffers(group, "resync-required") || suffers(group, "differs")))
    return [
      suffers(group, "differs") && group.state === GroupState.protected && (
        <Action
          key="repair"
          label="Repair host"
          title={`Repair ${id} on ${source}`}
          name={id}
          run={() => api.verify({ group: id, repair: true })}
        >
          <p>
            The secondary site's data is treated as correct. Blocks on {source} that differ are saved on that host and
            then overwritten.
          </p>
        </Action>
      ),
      <Action
        key="resync"
        label="Resynchronise"
        title={`Resynchronise ${id}`}
        name={id}
        run={() => api.resynchronise({ group: id })}
        command={() => ["resync", ...operands(id)]}
      >
        <p>
          The disks of {source} are treated as correct. They are read in full, and blocks that differ are sent to this
          site. Older recovery points are kept.
        </p>
      </Action>,
    ];
  return undefined;
}

function Protect({ group }: { group: Group }) {
  const { id, source } = group;
  const host = useLoad((o) => api.listHostDisks({ host: source }, o), [source]).value?.hosts[0];
  if (released(group, host))
    return (
      <a class="button" href={href(["groups", id, "settings"], { form: "protect-again" })}>
        Protect again
      </a>
    );
  return (
    <Action
      label="Protect"
      title={`Protect ${id}`}
      run={() => api.protectGroup({ group: id })}
      command={() => ["group", "protect", ...operands(id)]}
    >
      <p>All disks of the group are copied from {source} again. Existing recovery points are kept.</p>
      {!host?.protectAllowed && (
        <p>If the group was removed from {source}, you must then protect its disks there, and resynchronise it.</p>
      )}
    </Action>
  );
}

const mayBeLost = (group: Group) => (unheard(group) || suffers(group, "silent")) && allows(group, "UnplannedFailover");

/** The page on which the rest is decided. */
function nextPage(group: Group): [label: string, address: string] | undefined {
  const failover = ["groups", group.id, "failover"];
  if (noMajority.value) return ["See the nodes", "#/site"];
  if (group.rollback) return ["Finish rollback", href(["groups", group.id, "undo"])];
  if (group.job) return ["Show progress", href(failover)];
  if (allows(group, "Commit")) return ["Commit or cancel", href(failover)];
  if (suffers(group, "writer-down") || mayBeLost(group)) return ["Fail over", href(failover, { kind: "unplanned" })];
  if (allows(group, "ReverseReplicate")) return ["Replicate back", href(failover)];
  if (group.state === GroupState.reverseReplicating) return ["Fail back", href(failover)];
  const worst = worstReason(group);
  if (!worst) return undefined;
  if (worst.code === "certificate") return ["See certificates", "#/site/security"];
  return siteTroubles.includes(worst.code)
    ? ["See the nodes", "#/site"]
    : ["See what to do", href(["groups", group.id])];
}

export function Remedy({ group }: { group: Group }) {
  const [label, address] = nextPage(group) ?? [];
  // Differing disks have two opposite fixes, which the group's page explains.
  return (
    (mayBeLost(group) || noMajority.value || suffers(group, "differs") ? undefined : fixButtons(group)) ??
    (label ? (
      <a class="button" href={address}>
        {label}
      </a>
    ) : null)
  );
}
