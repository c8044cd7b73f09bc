// A group's disks and settings on its host, and the end of its protection.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { prepare } from "../../call";
import { bytes } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import type { GrowDiskResponse } from "../../gen/admin/v1/disks_pb";
import type { ConfiguredGroup, DeleteGroupResponse, HostDisks } from "../../gen/admin/v1/groups_pb";
import { allows, atSecondary, type GroupProps } from "../../group";
import { every } from "../../live";
import { useLoad } from "../../load";
import { flags } from "../../quote";
import { GroupState } from "../../states";
import { Action } from "../../ui/action";
import { Field, Option, text } from "../../ui/field";
import { Card, Table } from "../../ui/layout";
import { Answer, Empty, Notice } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { AddDisks, IfAllowed, named, ProtectAgain, released } from "./protect";
import { HostSettings } from "./settings";

/** Gets what the host has answered, which has to outlast the row or card of the button. */
type Report = (message: string, warnings?: string[]) => void;

const lastStep = "The host has the disks again. If the button Resynchronise appears above, use it to finish.";

export function Settings({ group }: GroupProps) {
  const answer = useLoad((o) => api.listHostDisks({ host: group.source }, o), [group.source], [every(30)]);
  const [outcome, setOutcome] = useState<{ message: string; warnings: string[] }>();
  const report: Report = (message, warnings = []) => setOutcome({ message, warnings });
  return (
    <>
      {outcome && (
        <div class="stack" role="status">
          <Notice tone="info">{outcome.message}</Notice>
          <Warnings of={outcome.warnings} />
        </div>
      )}
      <Answer of={answer}>
        {({ hosts }) =>
          hosts.map((host) => {
            const configured = host.groups.find(({ name }) => name === group.id);
            return (
              <IfAllowed key={host.host} host={host}>
                {configured ? (
                  <>
                    {!group.machine && <Disks host={host} group={group} configured={configured} report={report} />}
                    <HostSettings host={host.host} group={configured} />
                  </>
                ) : (
                  <Card
                    title="Disks"
                    actions={
                      released(group, host) &&
                      !atSecondary(group) && (
                        <ProtectAgain host={host} group={group} onDone={(warnings) => report(lastStep, warnings)} />
                      )
                    }
                  >
                    <Empty>Host {host.host} no longer has this group.</Empty>
                  </Card>
                )}
              </IfAllowed>
            );
          })
        }
      </Answer>
      <Protection group={group} />
    </>
  );
}

function Disks(props: { host: HostDisks; group: Group; configured: ConfiguredGroup; report: Report }) {
  const { group, configured, report } = props;
  const { host } = props.host;
  const editable = configured.from !== "file";
  return (
    <Card
      title="Disks"
      actions={
        editable && (
          <>
            <AddDisks host={props.host} group={group.id} />
            <Release host={host} group={group.id} report={report} />
          </>
        )
      }
    >
      {!editable && <p class="muted">The group is defined in the configuration file of {host}. Change it there.</p>}
      <Table
        rows={configured.disks}
        id={({ name }) => name}
        columns={{
          Disk: ({ name }) => <strong>{name}</strong>,
          Size: ({ name }) => {
            const copied = group.disks.find((disk) => disk.name === name);
            return copied ? bytes(copied.size) : "Not copied yet";
          },
          "Path on the host": ({ path }) => path,
        }}
        actions={({ name }) => (
          <>
            <Grow host={host} group={group.id} disk={name} report={report} />
            {editable && configured.disks.length > 1 && (
              <Remove host={host} group={group.id} disk={name} report={report} />
            )}
          </>
        )}
      />
    </Card>
  );
}

interface Target {
  host: string;
  group: string;
  report: Report;
}

function Grow({ host, group, disk, report }: Target & { disk: string }) {
  function grown({ before, after, clients }: GrowDiskResponse) {
    if (before === after) throw new Error(`The disk still has ${bytes(after)}. Enlarge its image or device first.`);
    const reconnect = clients ? " Its clients see the new size when they reconnect." : "";
    report(`Disk ${disk} grew from ${bytes(before)} to ${bytes(after)}.${reconnect}`);
  }
  return (
    <Action
      label="Grow"
      title={`Grow ${disk}`}
      call={() => prepare("growDisk", { host, group, disk }, grown)}
      command={() => ["disk", "grow", ...named(host, group, disk)]}
    >
      <p>
        First enlarge the image or device on {host}. The disk then gets its new size. If the added space holds data, the
        group gets no new recovery points until that is copied.
      </p>
    </Action>
  );
}

function Remove({ host, group, disk, report }: Target & { disk: string }) {
  return (
    <Action
      label="Remove"
      title={`Remove ${disk} from ${group}`}
      name={disk}
      call={() =>
        prepare("removeDisk", { host, group, disk }, ({ warnings }) => report(`Disk ${disk} was removed.`, warnings))
      }
      command={() => ["disk", "remove", ...named(host, group, disk)]}
    >
      <p>The disk keeps its data, and earlier recovery points keep the disk. Later ones do not have it.</p>
    </Action>
  );
}

function Release({ host, group, report }: Target) {
  function done({ complete, paths, warnings }: DeleteGroupResponse) {
    const free = complete ? ` These contain every write, and are free for other use: ${paths.join(", ")}` : "";
    report(`The disks were released.${free}`, warnings);
  }
  return (
    <Action
      label="Release"
      title={`Release the disks of ${group}`}
      name={group}
      call={() => prepare("deleteGroup", { host, group }, done)}
      command={() => ["group", "remove", ...named(host, group)]}
    >
      <p>
        Protection ends, and {host} stops serving the disks. They keep their data, and the site keeps the recovery
        points. The host refuses while a disk has clients or unreplicated writes.
      </p>
    </Action>
  );
}

function Protection({ group }: { group: Group }) {
  const stopped = group.state === GroupState.unprotected;
  if (!stopped && !allows(group, "Unprotect")) return null;
  const read = (fields: FormData) => ({
    reason: text(fields, "reason"),
    deletePoints: stopped || fields.has("delete"),
  });
  return (
    <Card
      title="Protection"
      actions={
        <Action
          key={stopped}
          label={stopped ? "Delete recovery points" : "Stop protecting"}
          kind="danger"
          name={group.id}
          call={(fields) => prepare("unprotectGroup", { group: group.id, ...read(fields) })}
          command={(fields) => {
            const { reason, deletePoints } = read(fields);
            const name = group.id.startsWith("-") ? ["--", group.id] : [group.id];
            return ["group", "unprotect", ...flags({ reason, "delete-points": deletePoints }), ...name];
          }}
        >
          {stopped ? (
            <p>The group {group.id} stays unprotected.</p>
          ) : (
            <>
              <p>A disaster would lose all later writes. Protecting the group again needs a full copy.</p>
              <Option name="delete">Also delete all recovery points</Option>
            </>
          )}
          <Field label="Reason" name="reason" />
        </Action>
      }
    >
      <p>
        {stopped
          ? "The group is not replicated. Its recovery points stay until they expire or are deleted."
          : "If you stop protecting the group, replication ends, and the disks stay in use on the host."}
      </p>
    </Card>
  );
}
