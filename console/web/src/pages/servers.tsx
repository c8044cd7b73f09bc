// The hosts as whole servers, and what they share with virtual machines.
import type { ComponentChildren } from "preact";
import { api } from "../api";
import { prepare } from "../call";
import { parseLabels, sentence } from "../format";
import type { HostInventory, InventoryMachine, ProtectMachineResponse } from "../gen/admin/v1/inventory_pb";
import { flags, pairs } from "../quote";
import { href } from "../router";
import { Field, LabelsField, Option, text } from "../ui/field";
import { Card, Table } from "../ui/layout";
import { Badge, Hint, Notice, type Tone } from "../ui/notice";
import { Warnings } from "../ui/point";
import { Previewed } from "../ui/previewed";

const protections: Record<string, [Tone, string]> = {
  unprotected: ["plain", "Not protected as a whole"],
  protecting: ["info", "Starting protection"],
  releasing: ["info", "Releasing"],
  blocked: ["bad", "Unknown"],
  failed: ["bad", "Failed"],
  "release-failed": ["bad", "Release failed"],
  protected: ["good", "Protected"],
};

export function Servers({ hosts }: { hosts: HostInventory[] }) {
  const rows = hosts.flatMap(({ host, server }) => (server ? [{ ...server, host }] : []));
  if (!rows.length) return null;
  return (
    <Card title="Whole servers">
      <Table
        rows={rows}
        limit={20}
        id={({ host }) => host}
        empty=""
        columns={{
          Server: ({ host }) => <strong>{host}</strong>,
          Protection: (server) => <Protection server={server} />,
          Group: ({ group }) => group && <a href={href(["groups", group])}>{group}</a>,
        }}
        actions={({ host, group, protection }) =>
          !["protecting", "releasing"].includes(protection) && (
            <>
              <Protect host={host} group={group} />
              {group && <Release host={host}>The server keeps running, but gets no more recovery points.</Release>}
            </>
          )
        }
      />
    </Card>
  );
}

function Protection({ server: { protection, problem, hint, warnings } }: { server: InventoryMachine }) {
  const [tone, label] = protections[protection] ?? ["plain", sentence(protection)];
  return (
    <>
      <Badge tone={tone}>{label}</Badge>
      {problem && <p>{sentence(problem)}</p>}
      <Hint text={hint} />
      {warnings.map((warning) => (
        <small key={warning}>{warning}</small>
      ))}
    </>
  );
}

/** The result of a dry run. */
export function Plan({ notes, warnings }: Pick<ProtectMachineResponse, "notes" | "warnings">) {
  return (
    <>
      {notes.length > 0 && <pre>{notes.join("\n")}</pre>}
      <Warnings of={warnings} />
    </>
  );
}

function NotAllowed({ hint }: { hint?: string }) {
  if (!hint) return null;
  return (
    <Notice tone="warn">
      The host does not allow the site to do this.
      <Hint text={hint} />
    </Notice>
  );
}

function Protect({ host, group }: { host: string; group: string }) {
  const request = (fields: FormData) => ({
    host,
    server: true,
    group: text(fields, "group"),
    exclude: text(fields, "exclude")
      .split(/[\s,]+/)
      .filter(Boolean),
    interval: text(fields, "interval"),
    labels: parseLabels(text(fields, "labels")),
    noFix: !fields.has("fix"),
  });

  function command(fields: FormData) {
    const { group: name, exclude, interval, labels, noFix } = request(fields);
    const chosen = { group: name, exclude: exclude.join(), interval, label: pairs(labels), "no-fix": noFix };
    return ["server", "protect", ...flags({ host, ...chosen })];
  }

  return (
    <Previewed
      label={group ? "Update" : "Protect server"}
      title={group ? `Update the protection of ${host}` : `Protect server ${host}`}
      preview={(fields) => api.protectMachine({ ...request(fields), dryRun: true })}
      show={(plan) => (
        <>
          <Plan {...plan} />
          {plan.needsAccept && <Notice tone="warn">By continuing, you accept these problems and changes.</Notice>}
        </>
      )}
      call={(fields, { needsAccept }) => prepare("protectMachine", { ...request(fields), accept: needsAccept })}
      command={command}
    >
      <p>
        All disks are protected while the server runs, without a reboot. The preview lists them, and any problem that
        would keep the server's copy from booting.
      </p>
      <Field
        label="Disks to exclude"
        name="exclude"
        help="Such as sdb, sdc. Earlier exclusions stay, unless the list has the word none."
      />
      <Field
        label="Interval"
        name="interval"
        help="The time between two recovery points, such as 30s. Leave it empty for the current or the policy's interval, or else 5s."
      />
      {!group && (
        <>
          <Field
            label="Group"
            name="group"
            help="Leave it empty to name the group after the server. After a release, the old group still has that name, so choose another."
          />
          <LabelsField />
        </>
      )}
      <Option name="fix" on>
        Fix the boot configuration if the copy would not boot
      </Option>
    </Previewed>
  );
}

interface ReleaseProps {
  host: string;
  /** The VM; without it, the whole server. */
  name?: string;
  manageHint?: string;
  children: ComponentChildren;
}

export function Release({ host, name, manageHint, children }: ReleaseProps) {
  const request = { host, name, server: !name };
  return (
    <Previewed
      label="Release"
      title={`Release ${name ?? `server ${host}`}`}
      kind="danger"
      preview={() => api.releaseMachine({ ...request, dryRun: true })}
      show={(plan) => <Plan {...plan} />}
      name={() => name ?? host}
      call={() => prepare("releaseMachine", request)}
      command={() => (name ? vmCommand("release", name, { host }) : ["server", "release", ...flags({ host })])}
    >
      <NotAllowed hint={manageHint} />
      <p>
        {children} Its existing recovery points stay at this site. To protect it again, all disks must be copied again.
      </p>
    </Previewed>
  );
}

/** A VM's name may begin with a dash. */
export const vmCommand = (verb: string, name: string, options: Parameters<typeof flags>[0]) =>
  name.startsWith("-") ? ["vm", verb, ...flags(options), "--", name] : ["vm", verb, name, ...flags(options)];
